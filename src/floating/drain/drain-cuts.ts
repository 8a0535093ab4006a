/** Chooses what the drain of one floating address cuts, in the same way as a remap's drain. One listing serves many steps. */
import { flowKeyText } from "../../core/flow/flow.ts";
import type { ConntrackRecord } from "../../core/flow/observe.ts";
import { CutChoice } from "../../host/connections/cut-choice.ts";
import { hasEnded } from "../../host/connections/open-connections.ts";
import { PartialCuts } from "../../host/connections/partial-cuts.ts";
import { SocketQueue } from "../../host/connections/socket-queue.ts";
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

const socketsPerBatch = 2_000;
/** In other states the connection is opening or about to end. */
const idleStates = ["ESTABLISHED", "FIN_WAIT1", "FIN_WAIT2", "CLOSE_WAIT"];
const silenceOf = (row: SocketRow): number => (idleStates.includes(row.state) ? row.silentMs : 0);

export class DrainCuts implements ConnectionVisitor {
  readonly entry: FloatingAddress;
  /** The connections in the last listing, and how many of them have no socket. */
  listed = 0;
  listedOthers = 0;
  readonly #clock: Clock;
  readonly #partial: PartialCuts;
  readonly #choice = new CutChoice();
  readonly #sockets = new SocketQueue();
  readonly #translated: ConntrackRecord[] = [];
  readonly #udp: UdpFlow[] = [];
  /** Older kernels keep a closed socket after its cut, and a UDP flow is listed again if its server still sends. */
  readonly #cutOrphans = new Set<bigint>();
  readonly #cutOthers = new Set<string>();
  #orders: DrainOrders = {};
  /** How many sockets have been idle for too long. They are the first in the queue. */
  #idle = 0;

  constructor(entry: FloatingAddress, clock: Clock) {
    this.entry = entry;
    this.#clock = clock;
    this.#partial = new PartialCuts({ silences: () => [], timeouts: { entryTimeouts }, clock });
  }

  beginListing(orders: DrainOrders): void {
    this.#orders = orders;
    this.#sockets.clear();
    this.#translated.length = 0;
    this.#udp.length = 0;
    this.#idle = 0;
    this.listed = 0;
    this.listedOthers = 0;
  }

  onSocket(row: SocketRow): void {
    this.listed++;
    if (row.inode === 0 && this.#cutOrphans.has(row.cookie)) return;
    if (this.#isIdle(row)) this.#idle++;
    if (this.#mayCut(row)) this.#sockets.add(row, silenceOf(row));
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

  /** Reads each socket again, because it may have ended or carried data since the listing. */
  *dueSockets(diag: NetlinkSocket, { overMs }: DrainOrders): Generator<TcpSocket[]> {
    const waiting = this.#sockets.size - this.#idle;
    const spread = overMs
      ? this.#choice.due({ id: 1, overMs }, "sockets", waiting, this.#clock.monotonicMs())
      : waiting;
    const due = this.#idle + spread;
    this.#idle = 0;
    for (let left = due; left > 0; left -= socketsPerBatch) {
      const open: TcpSocket[] = [];
      lookUpTcpSockets(diag, this.#sockets.take(Math.min(left, socketsPerBatch)), (row) => {
        if (hasEnded(row) || !this.#mayCut(row)) return;
        open.push(row.toSocket());
        if (row.inode === 0) this.#cutOrphans.add(row.cookie);
      });
      yield open;
    }
  }

  /** Returns the translated connections and UDP flows to cut now. Call it only right after a listing. */
  dueOthers({ closeIdleMs, overMs }: DrainOrders): Connections {
    if (overMs === 0) return { sockets: [], translated: this.#translated, udp: this.#udp };
    const cuts = overMs === undefined ? [] : [{ id: 1, overMs }];
    const ordered = { private: this.entry.address, cuts, ...(closeIdleMs !== undefined && { closeIdleMs }) };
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

  #isIdle(row: SocketRow): boolean {
    return this.#orders.closeIdleMs !== undefined && silenceOf(row) >= this.#orders.closeIdleMs;
  }

  #mayCut(row: SocketRow): boolean {
    return this.#orders.overMs !== undefined || this.#isIdle(row);
  }
}
