/**
 * Decides what the kernel's news means for a TCP flow. Sockets are the truth, and tracking entries say when to check them.
 *
 * An entry proves only a handshake. Its other events are reasons to check the socket.
 * A translated connection has no socket, so its entry is the only evidence, and without one its fate is unknown.
 *
 * In the sequences of packets below, P is the peer and H is this host.
 */
import type { FlowState } from "./flow.ts";
import { KnownFlow } from "./known-flow.ts";
import { endOf, type FlowEnd, wasEstablished } from "./lifecycle.ts";
import {
  type ConntrackRecord,
  evidenceOf,
  isAssured,
  isEndedConnection,
  isUnanswered,
  type ObservedChange,
} from "./observe.ts";
import type { EntryTimeouts } from "./progress.ts";

/**
 * - `take`: the event is true. `take-and-recheck`: the entry may miss what follows.
 * - `replace`: a new connection has the flow's ends.
 * - `recheck`: only the socket can tell. `recheck-end`: likewise, and if the socket is gone, this event is the end.
 * - `lose`: a translated connection has lost its entry.
 */
export type EventVerdict = "ignore" | "take" | "take-and-recheck" | "replace" | "recheck" | "recheck-end" | "lose";

export interface EventContext {
  /** The socket that has the flow's ends now. */
  socket(): ObservedChange | undefined;
  timeouts(): EntryTimeouts;
  nowMs(): number;
}

/** `state`: what the event claims. */
export function judgeEvent(
  flow: KnownFlow | undefined,
  record: ConntrackRecord,
  state: FlowState,
  context: EventContext,
): EventVerdict {
  if (state === "closed") return flow === undefined ? endOfUnknown(record) : judgeEnd(flow, record, context);
  if (state === "half-open" || completesHandshake(record)) {
    if (flow === undefined || flow.state === "half-open") return "take";
    return isEarlierHandshake(flow, record, context) ? "ignore" : "replace";
  }
  const hasState = record.tcpState !== undefined;
  if (flow === undefined) return hasState && evidenceOf(record) !== "socket" && isAssured(record) ? "take" : "recheck";
  if (state === "closing") {
    const mayMissEnd = flow.tracking === "partial" || record.isPickedUp === true;
    return mayMissEnd && flow.evidence === "socket" ? "take-and-recheck" : "take";
  }
  const isNews = flow.state === "half-open" || (record.event === "new" && record.isRequested !== true);
  return isNews ? "recheck" : "ignore";
}

/** The kernel reports ESTABLISHED only when the state changes, or when a program changes the entry. */
function completesHandshake({ event, tcpState, isRequested }: ConntrackRecord): boolean {
  return event === "update" && tcpState === "ESTABLISHED" && isRequested !== true;
}

/**
 * Whether this event of an unknown flow shows a connection whose handshake the entry has hidden. The host's answer to a late FIN
 * makes an entry, which takes the peer's next SYN for an invalid packet. It only reports that both ends send.
 *
 * Sequence: P late FIN, H ACK (new entry), P SYN and H SYN-ACK (both ignored), P ACK, P data (this event).
 * @param followsRemoval see {@link removesHandshake}
 */
export function showsHiddenConnection(
  change: ObservedChange,
  record: ConntrackRecord,
  followsRemoval: boolean,
): boolean {
  const bothSend = change.state === "open" && record.tcpState === undefined && record.isRequested !== true;
  return bothSend && (change.direction === "out" || followsRemoval);
}

/**
 * Whether a program has removed an entry that may have hidden a handshake. Only the next entry can then show the connection.
 *
 * Sequence: P late FIN, H ACK (new entry), P SYN and H SYN-ACK (both ignored), P ACK, flush (this event).
 */
export function removesHandshake({ forgotten, direction }: ObservedChange, record: ConntrackRecord): boolean {
  return forgotten && direction === "out" && record.isRequested === true && !isUnanswered(record) && !isAssured(record);
}

/**
 * True for a repeated packet of the flow's own handshake, and for an event that a listing has overtaken.
 *
 * Sequence: handshake, flush, P late copy of its SYN (this event). Or: handshake, listing, the agent reads the SYN's event.
 */
function isEarlierHandshake(flow: KnownFlow, record: ConntrackRecord, context: EventContext): boolean {
  if (flow.cookie === undefined) return flow.tracking === "found" && (record.atMs ?? Infinity) < flow.openedAtMs;
  return continues(flow, context.socket());
}

function endOfUnknown(record: ConntrackRecord): EventVerdict {
  return isEndedConnection(record) ? takeEnd(record) : "ignore";
}

function takeEnd(record: ConntrackRecord): EventVerdict {
  return isResetInMiddle(record) && record.isRequested !== true ? "take-and-recheck" : "take";
}

/**
 * Whether the entry began in the middle of a local connection, and has seen a reset. If it began with the host's packet, it
 * ignores the peer's further handshakes, and each such connection renews its timeout.
 *
 * Sequence: flush, H data (new entry), P ACK, RST from either end, P SYN (ignored).
 */
function isResetInMiddle(entry: ConntrackRecord): boolean {
  return entry.tcpState === "CLOSE" && entry.isPickedUp === true && evidenceOf(entry) === "socket";
}

/**
 * An entry accepts resets that the socket refuses. It also takes a repeated FIN for that of the other end.
 *
 * Sequence: P RST with an inexact sequence number (entry in CLOSE). Or: P FIN, H ACK (lost), P FIN, H ACK (entry in TIME_WAIT).
 */
function mayOutlast(flow: KnownFlow, end: FlowEnd, context: EventContext): boolean {
  if (flow.evidence !== "socket" || flow.state === "half-open" || end === "cut") return false;
  const socket = context.socket();
  return continues(flow, socket) && (end === "reset" || socket?.isHalfClosed === true);
}

function judgeEnd(flow: KnownFlow, record: ConntrackRecord, context: EventContext): EventVerdict {
  if (isEndedConnection(record)) return mayOutlast(flow, endOf(record), context) ? "recheck-end" : takeEnd(record);
  const isRemoved = record.isRequested === true;
  if (flow.evidence === "socket") return flow.state === "half-open" && !isRemoved ? "take" : "recheck";
  // IPVS with direct routing: the entry sees one direction, and says nothing about the connection.
  if (evidenceOf(record) === "socket") return "ignore";
  if (flow.state === "half-open") return "take";
  if (isRemoved) return "lose";
  return flow.evidence === "ipvs" || hasStoppedAnswering(flow, context) ? "take" : "lose";
}

/**
 * Whether only the timeout for unacknowledged data can explain that the entry has expired.
 *
 * Sequence: handshake, data, retransmissions without an ACK, expiry (this event).
 */
function hasStoppedAnswering({ state, openedAtMs }: KnownFlow, context: EventContext): boolean {
  const { established, unacknowledged } = context.timeouts();
  const ageSeconds = (context.nowMs() - openedAtMs) / 1_000;
  return state === "open" && unacknowledged <= ageSeconds && ageSeconds < established;
}

/** Whether the socket can be that of the flow's connection, and has not ended. */
function continues({ cookie }: KnownFlow, socket: ObservedChange | undefined): boolean {
  if (socket === undefined || socket.state === "closed" || socket.state === "half-open") return false;
  return cookie === undefined || cookie === socket.cookie;
}

/** What the kernel has for a flow's ends at one moment. */
export interface Lookup {
  /** Also in TIME_WAIT. */
  readonly socket: ObservedChange | undefined;
  readonly entry: ConntrackRecord | undefined;
  /** Whether the entry's first packet was the peer's. */
  readonly isFromPeer: boolean;
  /** The flow that a listing would show for both. */
  readonly listed: ObservedChange | undefined;
}

export type LookupVerdict =
  | { readonly kind: "take"; readonly change: ObservedChange }
  /** `wait`: the connection may still get a socket. `lose`: as for an event. */
  | { readonly kind: "keep" | "end" | "wait" | "lose" }
  /** The socket is no flow, for example because a port is redirected to it. */
  | { readonly kind: "dismiss" };

/**
 * Whether the entry has outlived its connection, and would hide the handshake of the next one with these ends. It does if it began
 * in the middle, or reports no events. Without a socket, only a flow's end shows that the connection was local.
 *
 * Sequence: both FINs, expiry, P late FIN, H ACK (new entry, in ESTABLISHED).
 */
export function isLeftOver(flow: KnownFlow | undefined, lookup: Lookup, verdict: LookupVerdict): boolean {
  const { socket, entry, isFromPeer } = lookup;
  if (entry === undefined || evidenceOf(entry) !== "socket") return false;
  if (isEndedConnection(entry))
    return isResetInMiddle(entry) && !isFromPeer && (socket?.state ?? "closed") === "closed";
  if (entry.isPickedUp !== true && flow?.tracking !== "found") return false;
  return socket === undefined ? verdict.kind === "end" : socket.state === "closed";
}

/**
 * Whether the kernel has picked up a client's connection from the server's packet. If that connection ended silently, the
 * entry would take the client's next SYN for an invalid packet, and report no handshake.
 *
 * Sequence: P SYN, H SYN-ACK, P ACK, flush, H data (new entry, from H to P).
 */
export function isReversed(flow: KnownFlow | undefined, { entry, isFromPeer }: Lookup): boolean {
  if (flow?.direction !== "in" || entry?.isPickedUp !== true || isFromPeer) return false;
  return isResetInMiddle(entry) || (entry.tcpState === "ESTABLISHED" && evidenceOf(entry) === "socket");
}

/** Whether {@link judgeLookup} needs the entry, which costs more to read than the socket. */
export function needsEntry(flow: KnownFlow | undefined, socket: ObservedChange | undefined): boolean {
  return flow?.evidence !== "socket" || flow.tracking === "partial" || (socket?.state ?? "closed") === "closed";
}

export function judgeLookup(flow: KnownFlow | undefined, lookup: Lookup, nowMs: number): LookupVerdict {
  if (flow === undefined) return judgeUnknown(lookup);
  if (flow.evidence !== "socket") return judgeTranslated(flow, lookup);
  const { socket, entry } = lookup;
  if (socket?.state === "closed") return { kind: "end" };
  if (socket?.state === "half-open") return { kind: flow.hasHadSocket ? "end" : "wait" };
  if (socket !== undefined) return { kind: "take", change: socket };
  if (entry !== undefined && isEndedConnection(entry)) return { kind: "end" };
  return { kind: !flow.hasHadSocket && nowMs - flow.openedAtMs < patienceMs(flow, lookup) ? "wait" : "end" };
}

/**
 * Whether a connection may have waited for a full accept queue during the last listing, which then shows a handshake or nothing.
 * The look-up is newer than the table: the connection may have ended, and the events that are not read yet will say how.
 *
 * Sequence: P SYN, H SYN-ACK, P ACK (dropped), the agent restarts and lists, P data (accepted or dropped), this look-up.
 * @param listed what the table has for the connection's ends
 */
export function waitedForAccept(
  listed: KnownFlow | undefined,
  openedAtMs: number,
  lookup: Lookup,
  nowMs: number,
): boolean {
  const { entry } = lookup;
  if (entry === undefined || evidenceOf(entry) !== "socket") return false;
  if (entry.tcpState !== "ESTABLISHED" && !wasEstablished(entry)) return false;
  if (listed !== undefined) return true;
  const flow = new KnownFlow("open", { openedAtMs, steadyMs: 0, direction: "in" }, 0n, "socket", "complete");
  return judgeLookup(flow, lookup, nowMs).kind !== "end";
}

function judgeUnknown({ socket, listed }: Lookup): LookupVerdict {
  if (listed !== undefined && listed.state !== "closed") return { kind: "take", change: listed };
  return { kind: socket === undefined || socket.state === "closed" ? "keep" : "dismiss" };
}

function judgeTranslated(flow: KnownFlow, { entry, listed }: Lookup): LookupVerdict {
  if (entry === undefined || evidenceOf(entry) === "socket")
    return { kind: flow.state === "half-open" ? "end" : "lose" };
  if (isEndedConnection(entry)) return { kind: "end" };
  const isNews = listed !== undefined && flow.state === "half-open" && wasEstablished(entry);
  return isNews ? { kind: "take", change: listed } : { kind: "keep" };
}

/** A SYN cookie is valid for two minutes, and the entry of a handshake expires within that time. */
const handshakeMsMax = 130_000;
/** For a connection of which nothing tells whether it waits or has ended. */
export const unsureMs = 20_000;

/**
 * How long a connection may lack its first socket. A server whose queue is full answers with a SYN cookie and keeps nothing,
 * while the client repeats its packets.
 *
 * Sequence: P SYN, H SYN-ACK, P ACK (entry in ESTABLISHED, no socket), P data, repeated until the queue has room.
 */
function patienceMs(flow: KnownFlow, { entry, isFromPeer }: Lookup): number {
  if (flow.state === "half-open" && entry !== undefined) return isUnanswered(entry) ? unsureMs : handshakeMsMax;
  // The handshake may have lost its entry, and the next events may still show the connection.
  if (flow.state === "half-open") return flow.tracking === "partial" ? unsureMs : 0;
  if (entry === undefined) return flow.direction === "out" ? 0 : unsureMs;
  if (entry.isPickedUp === true) return isFromPeer && isUnanswered(entry) ? handshakeMsMax : 0;
  if (entry.counters !== undefined && flow.tracking === "complete")
    return entry.counters.reply.packets <= 1 ? handshakeMsMax : 0;
  return entry.unacknowledged === "original" ? handshakeMsMax : unsureMs;
}
