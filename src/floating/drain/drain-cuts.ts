/** Chooses what the drain of one floating address cuts, in the same way as a remap's drain. */
import { flowKeyText } from "../../core/flow/flow.ts";
import type { ConntrackRecord } from "../../core/flow/observe.ts";
import { CutChoice, type Orders } from "../../host/connections/cut-choice.ts";
import { PartialCuts } from "../../host/connections/partial-cuts.ts";
import { SocketCuts } from "../../host/connections/socket-cuts.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { entryTimeouts } from "../../host/kernel/conntrack/conntrack.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";
import type { SocketRow } from "../../host/kernel/sockets/socket-row.ts";
import { lookUpTcpSockets } from "../../host/kernel/sockets/socket-scan.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { ConnectionVisitor } from "../counting/walk.ts";
import type { Connections, UdpFlow } from "../kernel-reader.ts";
import { flowsOf, udpKey } from "./flows.ts";

export interface DrainOrders {
  /** TCP connections end when they have carried no data for this long. */
  readonly closeIdleMs?: number | undefined;
  /** All connections end, evenly over this time from now on. */
  readonly overMs?: number | undefined;
}

function asOrders({ closeIdleMs, overMs }: DrainOrders): Orders {
  return { cuts: overMs === undefined ? [] : [{ id: 1, overMs }], ...(closeIdleMs !== undefined && { closeIdleMs }) };
}

export class DrainCuts implements ConnectionVisitor {
  readonly entry: FloatingAddress;
  /** The connections in the last listing, and how many of them have no socket. */
  listed = 0;
  listedOthers = 0;
  readonly #clock: Clock;
  readonly #partial: PartialCuts;
  /** With a choice of its own, the order never counts as done. So it also takes the sockets of later listings. */
  readonly #sockets = new SocketCuts(new CutChoice());
  readonly #translated: ConntrackRecord[] = [];
  readonly #udp: UdpFlow[] = [];
  /** A UDP flow is listed again after its cut if its server still sends. */
  readonly #cutOthers = new Set<string>();

  constructor(entry: FloatingAddress, clock: Clock) {
    this.entry = entry;
    this.#clock = clock;
    this.#partial = new PartialCuts({ timeouts: { entryTimeouts }, clock });
  }

  beginListing(orders: DrainOrders): void {
    this.#sockets.beginListing(asOrders(orders));
    this.#translated.length = 0;
    this.#udp.length = 0;
    this.listed = 0;
    this.listedOthers = 0;
  }

  onSocket(row: SocketRow): void {
    this.listed++;
    this.#sockets.add(row);
  }

  onTranslated(record: ConntrackRecord): void {
    this.listed++;
    this.listedOthers++;
    this.#translated.push(record);
  }

  onUdp(flow: UdpFlow): void {
    this.listed++;
    this.listedOthers++;
    this.#udp.push(flow);
  }

  dueSockets(diag: NetlinkSocket, orders: DrainOrders): Iterable<TcpSocket[]> {
    return this.#sockets.due(lookUpTcpSockets.bind(undefined, diag), asOrders(orders), this.#clock.monotonicMs());
  }

  /** Returns the translated connections and UDP flows to cut now. Call it only right after a listing. */
  dueOthers(orders: DrainOrders): Connections {
    if (orders.overMs === 0) return { sockets: [], translated: this.#translated, udp: this.#udp };
    const ordered = { private: this.entry.address, ...asOrders(orders) };
    const flows = new Map(this.#udp.map((flow) => [udpKey(flow), flow]));
    return {
      sockets: [],
      translated: this.#partial.translated(this.#translated, ordered),
      udp: this.#partial.datagrams([...flows.keys()], ordered).flatMap((key) => flows.get(key) ?? []),
    };
  }

  /** How many of these connections are cut for the first time. */
  countNew({ sockets, translated, udp }: Connections): number {
    const before = this.#cutOthers.size;
    for (const { key } of flowsOf(this.entry.address, { sockets: [], translated, udp }))
      this.#cutOthers.add(flowKeyText(key));
    return sockets.length + this.#cutOthers.size - before;
  }
}
