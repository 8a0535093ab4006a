/** Visits each followed connection of some floating addresses once, as it comes from the kernel. */

import { type AddressFamily, familyOf, type IpAddress } from "../../core/flow/address.ts";
import {
  type ConntrackRecord,
  innerEnds,
  isTranslatedByIpvs,
  type SocketEnds,
  socketEnds,
  type Tuple,
} from "../../core/flow/observe.ts";
import { hasEnded, isOpenTranslation } from "../../host/connections/open-connections.ts";
import { type FloatingAddress, familiesOf } from "../../host/dataplane/floating/layout.ts";
import { followedPorts } from "../../host/dataplane/floating/ports.ts";
import { conntrackUsage, openConntrack, streamConntrack } from "../../host/kernel/conntrack/conntrack.ts";
import { findDevice } from "../../host/kernel/devices/device.ts";
import type { IpvsConnection } from "../../host/kernel/ipvs.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { pathTowards } from "../../host/kernel/routing/route.ts";
import type { TcpSocket } from "../../host/kernel/sockets/sock-diag-codec.ts";
import type { SocketRow } from "../../host/kernel/sockets/socket-row.ts";
import { scanTcpSockets } from "../../host/kernel/sockets/socket-scan.ts";
import { withIpvs } from "../ipvs/connections.ts";
import { type IpvsReader, listIpvsOwned } from "../ipvs/listing.ts";
import { streamOutgoing } from "./outgoing.ts";
import { streamUdpFlows, type UdpFlow } from "./udp-flows.ts";

/** Gets the connections of one address, with any peer and including those that this host is opening. */
export interface ConnectionVisitor {
  readonly entry: FloatingAddress;
  onSocket(row: SocketRow): void;
  /** @param inbound the ends of the packets that come to the floating address */
  onTranslated(record: ConntrackRecord, inbound: Tuple): void;
  onUdp(flow: UdpFlow): void;
}

/** The part of `FloatingKernelReader` that {@link walkConnections} needs. */
export interface WalkedHost extends IpvsReader {
  readonly routes: NetlinkSocket;
  sharedDevices(family: AddressFamily): string[];
}

const flowsPerStep = 256;

/** Reads each of the kernel's tables once, however many addresses there are. A step takes about a millisecond, except for IPVS. */
export function* walkConnections(
  host: WalkedHost,
  visitors: readonly ConnectionVisitor[],
  { withInfo = false }: { readonly withInfo?: boolean } = {},
): Generator<void, void> {
  const entries = visitors.map(({ entry }) => entry);
  const [first, second] = entries;
  if (first === undefined) return;
  const only = second === undefined ? { localAddress: first.address } : {};
  const ipvs = listIpvsOwned(
    host,
    entries.map(({ address }) => address),
  );
  const walks = new Map(
    visitors.map((each) => [each.entry.address, new AddressWalk(host, each, ipvs.get(each.entry.address) ?? [])]),
  );
  using netfilter = openConntrack();
  for (const records of conntrackUsage()?.count
    ? streamConntrack(netfilter, { protocol: "tcp", notable: "translated", ...only })
    : []) {
    for (const record of records) {
      if (!isOpenTranslation(record)) continue;
      const accepting = walks.get(record.original.destination);
      const opening = walks.get(record.reply.destination);
      accepting?.takeEntry(record, "in");
      if (opening !== accepting) opening?.takeEntry(record, "out");
    }
    yield;
  }
  for (const family of familiesOf(entries.filter(({ ports, except }) => ports ?? except)))
    yield* inSteps(streamOutgoing(netfilter, family), (ends) => walks.get(ends.local)?.takeOutgoing(ends));
  yield* scanTcpSockets({ withInfo, ...only }, (row) => walks.get(row.local)?.takeSocket(row));
  for (const walk of walks.values()) yield* walk.finishTcp();
  for (const family of familiesOf(entries))
    yield* inSteps(streamUdpFlows(netfilter, family), (flow) => walks.get(flow.address)?.takeUdp(flow));
}

function* inSteps<T>(flows: Iterable<T>, visit: (flow: T) => void): Generator<void, void> {
  let visited = 0;
  for (const flow of flows) {
    visit(flow);
    if (++visited % flowsPerStep === 0) yield;
  }
}

/** Takes the tracking entries first, and then the sockets. A connection may be in both tables, and in that of IPVS. */
class AddressWalk {
  readonly #host: WalkedHost;
  readonly #visitor: ConnectionVisitor;
  readonly #address: IpAddress;
  readonly #followsTcp: (port: number) => boolean;
  readonly #followsUdp: (port: number) => boolean;
  /** Entries that may end at a socket of the address, as after a redirection. The key is the two ends of that socket. */
  readonly #redirected = new Map<string, ConntrackRecord>();
  readonly #outgoing = new Set<string>();
  readonly #ipvs: readonly IpvsConnection[];
  /** The ports of real servers at the address itself. */
  readonly #ipvsPorts: ReadonlySet<number>;
  readonly #ofIpvs: { sockets: TcpSocket[]; translated: ConntrackRecord[] } = { sockets: [], translated: [] };
  /** For each machine behind this host's NAT, whether the route to it leaves by a device on whose network an address floats. */
  readonly #routed = new Map<IpAddress, boolean>();
  #sharedDevices: readonly number[] | undefined;

  constructor(host: WalkedHost, visitor: ConnectionVisitor, ipvs: readonly IpvsConnection[]) {
    this.#host = host;
    this.#visitor = visitor;
    this.#address = visitor.entry.address;
    this.#followsTcp = followedPorts(visitor.entry, "tcp");
    this.#followsUdp = followedPorts(visitor.entry, "udp");
    this.#ipvs = ipvs;
    this.#ipvsPorts = new Set(ipvs.flatMap(({ reply }) => (reply.source === this.#address ? reply.sourcePort : [])));
  }

  takeEntry(record: ConntrackRecord, direction: "in" | "out"): void {
    const inner = direction === "in" ? record.reply : record.original;
    if (isTranslatedByIpvs(record)) this.#ofIpvs.translated.push(record);
    else if (this.#isRouted(record)) return;
    else if (inner.source === this.#address) this.#redirected.set(innerEnds(record, direction), record);
    else this.#pass(record);
  }

  takeOutgoing(ends: SocketEnds): void {
    this.#outgoing.add(socketEnds(ends));
  }

  takeSocket(row: SocketRow): void {
    if (this.#redirected.size > 0) this.#redirected.delete(socketEnds(row));
    if (hasEnded(row)) return;
    if (this.#ipvsPorts.has(row.localPort)) this.#ofIpvs.sockets.push(row.toSocket());
    if (this.#followsTcp(row.localPort) || (this.#outgoing.size > 0 && this.#outgoing.has(socketEnds(row))))
      this.#visitor.onSocket(row);
  }

  *finishTcp(): Generator<void, void> {
    yield* inSteps(this.#redirected.values(), (record) => this.#pass(record));
    yield* inSteps(withIpvs(this.#ofIpvs, this.#ipvs).ofIpvs, (record) => this.#pass(record));
  }

  takeUdp(flow: UdpFlow): void {
    if (this.#followsUdp(flow.port)) this.#visitor.onUdp(flow);
  }

  #pass(record: ConntrackRecord): void {
    const inbound = record.original.destination === this.#address ? record.original : record.reply;
    if (this.#followsTcp(inbound.destinationPort)) this.#visitor.onTranslated(record, inbound);
  }

  /** The rules leave out a router's connections, too (src/host/dataplane/floating/exemption-rules.ts). */
  #isRouted(record: ConntrackRecord): boolean {
    const { routes } = this.#host;
    this.#sharedDevices ??= this.#host
      .sharedDevices(familyOf(this.#address))
      .flatMap((name) => findDevice(routes, name)?.index ?? []);
    const machine = innerMachineOf(record);
    if (machine === undefined) return false;
    if (!this.#routed.has(machine))
      this.#routed.set(machine, this.#sharedDevices.includes(pathTowards(routes, machine)?.device ?? 0));
    return this.#routed.get(machine) === true;
  }
}

/** Returns the address of the machine behind this host's NAT. Undefined if the host translates both addresses. */
function innerMachineOf({ original, reply }: ConntrackRecord): IpAddress | undefined {
  if (original.source === reply.destination) return reply.source;
  return original.destination === reply.source ? original.source : undefined;
}
