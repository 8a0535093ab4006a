/**
 * Converts the kernel's connection tracking entries and sockets into flow changes.
 *
 * A connection is a flow of this instance if one of its ends on the wire is a private address of this instance and the
 * other end is outside the fabric. The ends on the wire differ from those that an application sees if the host itself
 * translates addresses, for example for containers.
 */
import { type IpAddress, type Prefix, parsePrefix } from "./address.ts";
import type { FlowDirection, FlowKey, FlowState, Protocol } from "./flow.ts";
import { PartedMap } from "./parted-map.ts";
import { isSelected, type PortSelection } from "./port.ts";
import { PrefixSet } from "./prefix-set.ts";

/** One direction of a connection. */
export interface Tuple {
  readonly source: IpAddress;
  readonly destination: IpAddress;
  readonly sourcePort: number;
  readonly destinationPort: number;
}

/** `NONE` means that conntrack has not evaluated the first packet yet. */
export type ConntrackTcpState =
  | "NONE"
  | "SYN_SENT"
  | "SYN_RECV"
  | "ESTABLISHED"
  | "FIN_WAIT"
  | "CLOSE_WAIT"
  | "LAST_ACK"
  | "TIME_WAIT"
  | "CLOSE"
  | "SYN_SENT2";

/** A conntrack entry from an event or a listing. */
export interface ConntrackRecord {
  /** `update` for all entries of a listing. */
  readonly event: "new" | "update" | "destroy";
  readonly protocol: Protocol;
  /** Ends of the connection's first packet, before this host translates it. */
  readonly original: Tuple;
  /** Ends of the packets in the other direction as they arrive. They show how this host translates the connection. */
  readonly reply: Tuple;
  /** Absent for UDP, and for events about something else, for example a changed mark. */
  readonly tcpState?: ConntrackTcpState | undefined;
  /** IPS_* bits of the kernel. */
  readonly status: number;
  readonly mark: number;
  /** Negative for a connection of IPVS that has no entry. */
  readonly id: number;
  /** Time until the kernel removes the entry; absent if the kernel does not report it. */
  readonly timeoutSeconds?: number | undefined;
  /** The direction whose TCP data the other end has not acknowledged yet; absent: none. */
  readonly unacknowledged?: "original" | "reply" | "both" | undefined;
  /** Time of the event. Linux reports it from 6.14 on, if net.netfilter.nf_conntrack_timestamp is set. */
  readonly atMs?: number | undefined;
  /** When the entry began. Present in listings and at the removal, if that sysctl was set then. */
  readonly startMs?: number | undefined;
  /** A program has caused the event, and not a packet or a timeout. */
  readonly isRequested?: boolean;
  /**
   * The entry began in the middle of its connection, or packets bypass it through a flowtable. Its counters lack packets then.
   * The event of its removal does not tell.
   */
  readonly isPickedUp?: boolean;
  /**
   * No valid ACK has completed the handshake, whatever the state says. With net.netfilter.nf_conntrack_tcp_be_liberal, an entry
   * accepts any ACK, such as that of a peer in TIME_WAIT for the answer to a late copy of its SYN.
   */
  readonly lacksLastAck?: boolean;
  /** Present in listings and at the removal, if net.netfilter.nf_conntrack_acct is set. */
  readonly counters?: EntryCounters | undefined;
}

export type EntryCounters = Readonly<
  Record<"original" | "reply", { readonly packets: number; readonly bytes: number }>
>;

export type TcpSocketState =
  | "ESTABLISHED"
  | "SYN_SENT"
  | "SYN_RECV"
  | "FIN_WAIT1"
  | "FIN_WAIT2"
  | "TIME_WAIT"
  | "CLOSE"
  | "CLOSE_WAIT"
  | "LAST_ACK"
  | "LISTEN"
  | "CLOSING";

/** IPv4 addresses are never in their IPv6-mapped form. */
export interface SocketEnds {
  readonly local: IpAddress;
  readonly localPort: number;
  readonly remote: IpAddress;
  readonly remotePort: number;
}

export interface SocketRecord extends SocketEnds {
  readonly state: TcpSocketState;
  /** The kernel's id of the socket. A later socket with the same ends has another one. */
  readonly cookie?: bigint;
}

/** What shows that a TCP connection exists: its socket, or for a translated one its tracking entry, which may be one of IPVS. */
export type Evidence = "socket" | "entry" | "ipvs";

/** IPS_SEEN_REPLY: there were packets in both directions. A UDP entry without it does not count as a flow. */
const seenReply = 2;
/** IPS_ASSURED: for TCP, both ends have sent after the first packet. */
const assured = 4;
/** IPS_DST_NAT */
const destinationNat = 0x20;

export interface ObservedChange {
  readonly key: FlowKey;
  readonly state: FlowState;
  /** Absent if it is unknown, as for an established socket. */
  readonly direction?: FlowDirection;
  /** Current generation of the public address. */
  readonly generation: bigint;
  /**
   * True if the flow is reported as closed only because conntrack dropped an entry whose last known state was live.
   * Conntrack also drops half-closed connections that are still open, so check the sockets first.
   */
  readonly forgotten: boolean;
  /** Set by a listing for a translated TCP connection. */
  readonly evidence?: Evidence;
  /** Set by a listing if only one end has sent its FIN. */
  readonly isHalfClosed?: true;
  /** Set for a socket that is past its handshake. */
  readonly cookie?: number;
}

export interface PublicAddress {
  readonly address: IpAddress;
  readonly generation: bigint;
  /**
   * Mark in connection tracking of connections that are no flows of the address: those that this instance has opened since
   * the address moved away, and those whose first packet it has passed on to their owner.
   */
  readonly openedSince?: { readonly mask: number; readonly mark: number };
  /** Only connections of these ports count; absent: all. */
  readonly ports?: PortSelection;
}

/** Addresses that determine which connections are flows of this instance. */
export interface FlowScope {
  /** Public addresses of this instance, by private address. */
  readonly owned: ReadonlyMap<IpAddress, PublicAddress>;
  readonly internal: PrefixSet;
  /** Replaces `internal` if the public address is configured on the instance, because its clients may be within the fabric. */
  readonly neverClients: PrefixSet;
}

/** Addresses that cannot be behind a gateway: loopback, link-local, multicast, unspecified, broadcast. */
const neverExternal = [
  "0.0.0.0/8",
  "127.0.0.0/8",
  "169.254.0.0/16",
  "224.0.0.0/4",
  "255.255.255.255/32",
  "::/128",
  "::1/128",
  "fe80::/10",
  "ff00::/8",
].flatMap((text) => parsePrefix(text) ?? []);

/** `tests`: the sources of baton's test packets. */
export function createFlowScope(
  owned: ReadonlyMap<IpAddress, PublicAddress>,
  fabric: readonly Prefix[],
  tests: readonly Prefix[] = [],
): FlowScope {
  const never = [...tests, ...neverExternal];
  return { owned, internal: new PrefixSet([...fabric, ...never]), neverClients: new PrefixSet(never) };
}

/**
 * Returns the flow change that a conntrack event reports; undefined if the connection is not a flow of this instance or
 * the event does not contain its state.
 */
export function observeConntrack(record: ConntrackRecord, flowScope: FlowScope): ObservedChange | undefined {
  const state = flowStateOfConntrack(record);
  return state && changeOfEntry(record, state, flowScope);
}

/** Like {@link observeConntrack}. A picked-up entry reports without a state that both ends send, which counts as open. */
export function observeEvent(record: ConntrackRecord, flowScope: FlowScope): ObservedChange | undefined {
  const state = flowStateOfConntrack(record) ?? (record.protocol === "tcp" && isAssured(record) ? "open" : undefined);
  return state && changeOfEntry(record, state, flowScope);
}

function changeOfEntry(record: ConntrackRecord, state: FlowState, flowScope: FlowScope): ObservedChange | undefined {
  const forgotten = record.event === "destroy" && !endedBefore(record);
  const { protocol, original, reply } = record;
  // The wire shows the original tuple of an inbound connection, and the reversed reply tuple of an outbound one.
  const inbound = flowScope.owned.get(original.destination);
  if (inbound !== undefined) {
    if (isOpenedSince(record, inbound) || isRelayed(record, inbound)) return undefined;
    const { destinationPort: port, source: peer, sourcePort: peerPort } = original;
    if (!isExternal(peer, inbound, flowScope) || !isSelected(inbound.ports, protocol, port)) return undefined;
    const key = { address: inbound.address, protocol, peer, peerPort, port };
    return { key, state, direction: "in", generation: inbound.generation, forgotten };
  }
  const outbound = flowScope.owned.get(reply.destination);
  if (outbound === undefined || isOpenedSince(record, outbound)) return undefined;
  // The host has masqueraded a connection to another of its addresses on the way to a backend.
  if (!isExternal(original.destination, outbound, flowScope)) return undefined;
  const { destinationPort: port, source: peer, sourcePort: peerPort } = reply;
  if (!isExternal(peer, outbound, flowScope) || !isSelected(outbound.ports, protocol, port)) return undefined;
  const key = { address: outbound.address, protocol, peer, peerPort, port };
  return { key, state, direction: "out", generation: outbound.generation, forgotten };
}

/** Like {@link observeConntrack}, for the connections that this instance has opened since their address moved away. */
export function observeOpenedSince(record: ConntrackRecord, flowScope: FlowScope): ObservedChange | undefined {
  const owner = record.mark === 0 ? undefined : flowScope.owned.get(record.reply.destination);
  if (owner === undefined || !isOpenedSince(record, owner)) return undefined;
  const { event, protocol, original, reply, tcpState, status, id } = record;
  return observeConntrack({ event, protocol, original, reply, tcpState, status, id, mark: 0 }, flowScope);
}

/** A relay sets all bits of baton's mask on flows that it passes on. An answer of this host makes the flow its own. */
function isRelayed({ mark, status }: ConntrackRecord, { openedSince }: PublicAddress): boolean {
  return openedSince !== undefined && (~mark & openedSince.mask) === 0 && (status & seenReply) === 0;
}

/** Whether the connection has the mark {@link PublicAddress.openedSince}. */
export function isOpenedSince({ mark }: ConntrackRecord, { openedSince }: PublicAddress): boolean {
  return openedSince !== undefined && (mark & openedSince.mask) >>> 0 === openedSince.mark;
}

/**
 * Returns the flow change that a TCP socket shows; undefined for listeners and for sockets that are not flows of this
 * instance.
 */
export function observeSocket(socket: SocketRecord, flowScope: FlowScope): ObservedChange | undefined {
  const state = flowStateOfSocket(socket.state);
  const ours = flowScope.owned.get(socket.local);
  if (state === undefined || ours === undefined || !isExternal(socket.remote, ours, flowScope)) return undefined;
  const { localPort: port, remote: peer, remotePort: peerPort } = socket;
  if (!isSelected(ours.ports, "tcp", port)) return undefined;
  const key: FlowKey = { address: ours.address, protocol: "tcp", peer, peerPort, port };
  const { generation } = ours;
  if (state !== "half-open") {
    const change = { key, state, generation, forgotten: false, cookie: Number(socket.cookie ?? 0) };
    return state === "closing" && hasOneFin(socket.state) ? { ...change, isHalfClosed: true } : change;
  }
  return { key, state, generation, forgotten: false, direction: socket.state === "SYN_SENT" ? "out" : "in" };
}

/**
 * Determines the flows from a listing of conntrack and a listing of the sockets. Pass all conntrack entries first.
 *
 * If a connection has a socket, the socket determines its state. Conntrack entries alone count only for connections
 * that have no socket in this network namespace: translated connections, UDP, and handshakes (one answered with a SYN
 * cookie has no socket yet). Any other TCP entry without a socket is stale. A translated connection may also end at a
 * socket of this host, for example behind a redirected port. The ends of this socket differ from those on the wire.
 */
export class ListingObserver {
  readonly #flowScope: FlowScope;
  readonly #outerForms = new PartedMap<ObservedChange>();
  readonly #openedSince = new Set<string>();

  constructor(flowScope: FlowScope) {
    this.#flowScope = flowScope;
  }

  connection(record: ConntrackRecord): ObservedChange | undefined {
    const change = observeConntrack(record, this.#flowScope);
    if (change === undefined) {
      const owner = this.#flowScope.owned.get(record.reply.destination);
      if (owner !== undefined && isOpenedSince(record, owner)) this.#openedSince.add(openerEnds(record));
      return undefined;
    }
    const evidence = evidenceOf(record);
    if (evidence === "socket" && isUnaccepted(record)) return { ...change, state: "half-open" };
    if (evidence === "socket") return record.protocol === "udp" || change.state === "half-open" ? change : undefined;
    if (record.protocol === "udp") return change;
    const isHalfClosed = change.state === "closing" && record.isPickedUp !== true && hasOneFin(record.tcpState);
    const outer: ObservedChange = isHalfClosed ? { ...change, evidence, isHalfClosed } : { ...change, evidence };
    this.#outerForms.set(innerEnds(record, change.direction), outer);
    // One late packet makes an entry too.
    return record.isPickedUp === true && !isAssured(record) ? undefined : outer;
  }

  socket(socket: SocketRecord): ObservedChange | undefined {
    if (this.#openedSince.size > 0 && this.#openedSince.has(socketEnds(socket))) return undefined;
    const outer = this.#outerForms.size === 0 ? undefined : this.#outerForms.get(socketEnds(socket));
    if (outer === undefined) return observeSocket(socket, this.#flowScope);
    const state = flowStateOfSocket(socket.state);
    return state && { ...outer, state };
  }
}

/** Returns the ends of the local socket that would serve the translated connection. */
export function innerEnds({ original, reply }: ConntrackRecord, direction: FlowDirection | undefined): string {
  if (direction === "in") return endsText(reply.source, reply.sourcePort, reply.destination, reply.destinationPort);
  return openerEnds({ original });
}

/** The ends of the socket that has opened the connection, if it is one of this host. */
export function openerEnds({ original }: Pick<ConntrackRecord, "original">): string {
  return endsText(original.source, original.sourcePort, original.destination, original.destinationPort);
}

export function socketEnds({ local, localPort, remote, remotePort }: SocketEnds): string {
  return endsText(local, localPort, remote, remotePort);
}

function endsText(local: IpAddress, localPort: number, remote: IpAddress, remotePort: number): string {
  return `${local} ${localPort} ${remote} ${remotePort}`;
}

/** Who has sent the first packet that the flow's entry has seen. */
export function directionOfEntry({ peer, peerPort }: FlowKey, { original }: ConntrackRecord): FlowDirection {
  return original.source === peer && original.sourcePort === peerPort ? "in" : "out";
}

/** True if this host translates an address or a port of the connection. */
export function isTranslated({ original, reply }: Pick<ConntrackRecord, "original" | "reply">): boolean {
  return (
    original.source !== reply.destination ||
    original.destination !== reply.source ||
    original.sourcePort !== reply.destinationPort ||
    original.destinationPort !== reply.sourcePort
  );
}

/** True if IPVS translates the destination, and not the host's NAT. */
export function isTranslatedByIpvs({ original, reply, status }: ConntrackRecord): boolean {
  const translated = original.destination !== reply.source || original.destinationPort !== reply.sourcePort;
  return translated && (status & destinationNat) === 0;
}

function hasOneFin(state: TcpSocketState | ConntrackTcpState | undefined): boolean {
  return state !== "LAST_ACK" && state !== "CLOSING";
}

export function evidenceOf(record: ConntrackRecord): Evidence {
  if (!isTranslated(record)) return "socket";
  return isTranslatedByIpvs(record) ? "ipvs" : "entry";
}

/** The client has sent data, and the server only its SYN-ACK. With a full accept queue, it may get its socket much later. */
export function isUnaccepted({ tcpState, unacknowledged, isPickedUp, counters }: ConntrackRecord): boolean {
  return tcpState === "ESTABLISHED" && unacknowledged === "original" && !isPickedUp && counters?.reply.packets === 1;
}

export const isAssured = ({ status }: ConntrackRecord): boolean => (status & assured) !== 0;

export const hasTrackingEntry = ({ id }: ConntrackRecord): boolean => id >= 0;

export function isUnanswered({ status }: ConntrackRecord): boolean {
  return (status & seenReply) === 0;
}

export function reversed({ source, sourcePort, destination, destinationPort }: Tuple): Tuple {
  return { source: destination, sourcePort: destinationPort, destination: source, destinationPort: sourcePort };
}

export function isExternal(
  peer: IpAddress,
  { address }: Pick<PublicAddress, "address">,
  flowScope: FlowScope,
): boolean {
  const isOnHost = flowScope.owned.has(address);
  return !flowScope.owned.has(peer) && !(isOnHost ? flowScope.neverClients : flowScope.internal).contains(peer);
}

export function flowStateOfConntrack(record: ConntrackRecord): FlowState | undefined {
  if (record.event === "destroy") return "closed";
  if (record.protocol === "udp") return (record.status & seenReply) === 0 ? undefined : "open";
  switch (record.tcpState) {
    case undefined:
    case "NONE":
      return undefined;
    case "SYN_SENT":
    case "SYN_RECV":
    case "SYN_SENT2":
      return "half-open";
    case "ESTABLISHED":
      return record.lacksLastAck === true ? "half-open" : "open";
    case "FIN_WAIT":
    case "CLOSE_WAIT":
    case "LAST_ACK":
      return "closing";
    case "TIME_WAIT":
    case "CLOSE":
      return "closed";
    default:
      return record.tcpState satisfies never;
  }
}

/** The kernel keeps the entry of a TCP connection for up to two minutes after its end. */
export function isEndedConnection({ tcpState }: ConntrackRecord): boolean {
  return tcpState === "TIME_WAIT" || tcpState === "CLOSE";
}

function endedBefore(record: ConntrackRecord): boolean {
  return record.protocol === "udp" || isEndedConnection(record);
}

export function flowStateOfSocket(state: TcpSocketState): FlowState | undefined {
  switch (state) {
    case "LISTEN":
      return undefined;
    case "SYN_SENT":
    case "SYN_RECV":
      return "half-open";
    case "ESTABLISHED":
      return "open";
    case "FIN_WAIT1":
    case "FIN_WAIT2":
    case "CLOSE_WAIT":
    case "CLOSING":
    case "LAST_ACK":
      return "closing";
    case "TIME_WAIT":
    case "CLOSE":
      return "closed";
    default:
      return state satisfies never;
  }
}
