/**
 * Decides what the kernel's news means for a TCP flow. Sockets are the truth, and tracking entries say when to look at them.
 *
 * An entry proves only a handshake. Its other events are reasons to look at the socket.
 * A translated connection has no socket, so its entry is the only witness, and without one its fate is unknown.
 */
import type { FlowDirection, FlowState, LiveFlowState } from "./flow.ts";
import { type EntryStanding, endOf, type FlowEnd, wasEstablished } from "./lifecycle.ts";
import {
  type ConntrackRecord,
  isAssured,
  isEndedConnection,
  isUnanswered,
  type ObservedChange,
  type Witness,
  witnessOf,
} from "./observe.ts";
import type { EntryTimeouts } from "./progress.ts";

export interface KnownFlow {
  readonly state: LiveFlowState;
  readonly openedAtMs: number;
  readonly direction: FlowDirection | undefined;
  readonly witness: Witness;
  /** Of its socket. 0 if none was seen. Negative until the events from before that sighting are read. */
  readonly cookie: number;
  standing: EntryStanding;
}

/**
 * - `take`: the event is true. `take-and-look`: the entry may miss what follows.
 * - `replace`: a new connection has the flow's ends.
 * - `look`: only the socket can tell. `look-for-end`: likewise, and if the socket is gone, this event is the end.
 * - `lose`: a translated connection has lost its witness.
 */
export type EventVerdict = "ignore" | "take" | "take-and-look" | "replace" | "look" | "look-for-end" | "lose";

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
  if (flow === undefined) return hasState && witnessOf(record) !== "socket" && isAssured(record) ? "take" : "look";
  if (state === "closing") {
    const mayMissEnd = flow.standing === "partial" || record.isPickedUp === true;
    return mayMissEnd && flow.witness === "socket" ? "take-and-look" : "take";
  }
  const isNews = flow.state === "half-open" || (record.event === "new" && record.isRequested !== true);
  return isNews ? "look" : "ignore";
}

/** The standing of a known flow's entry after an event that leaves the flow in the table. */
export function standingAfter({ standing }: KnownFlow, record: ConntrackRecord): EntryStanding {
  if (record.event !== "update" || record.isPickedUp === true || standing === "lost") return "partial";
  return standing === "unheard" ? "heard" : standing;
}

/** The kernel reports ESTABLISHED only when the state changes, or when a program changes the entry. */
function completesHandshake({ event, tcpState, isRequested }: ConntrackRecord): boolean {
  return event === "update" && tcpState === "ESTABLISHED" && isRequested !== true;
}

/**
 * Whether this event of an unknown flow shows a connection whose handshake the entry has hidden. The host's answer to a late FIN
 * makes an entry, which takes the peer's next SYN for an invalid packet. It only reports that both ends send.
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

/** Whether a program has removed an entry that may have hidden a handshake. Only the next entry can then show the connection. */
export function removesHandshake({ forgotten, direction }: ObservedChange, record: ConntrackRecord): boolean {
  return forgotten && direction === "out" && record.isRequested === true && !isUnanswered(record) && !isAssured(record);
}

/** True for a repeated packet of the flow's own handshake, and for an event that a listing has overtaken. */
function isEarlierHandshake(flow: KnownFlow, record: ConntrackRecord, context: EventContext): boolean {
  if (flow.cookie <= 0) return flow.standing === "unheard" && (record.atMs ?? Infinity) < flow.openedAtMs;
  return continues(flow, context.socket());
}

function endOfUnknown(record: ConntrackRecord): EventVerdict {
  return isEndedConnection(record) ? takeEnd(record) : "ignore";
}

function takeEnd(record: ConntrackRecord): EventVerdict {
  return isResetInMiddle(record) && record.isRequested !== true ? "take-and-look" : "take";
}

/**
 * Whether the entry began in the middle of a local connection, and has seen a reset. If it began with the host's packet, it
 * ignores the peer's further handshakes, and each such connection renews its timeout.
 */
function isResetInMiddle(entry: ConntrackRecord): boolean {
  return entry.tcpState === "CLOSE" && entry.isPickedUp === true && witnessOf(entry) === "socket";
}

/** An entry accepts resets that the socket refuses. It also takes a repeated FIN for that of the other end. */
function mayOutlast(flow: KnownFlow, end: FlowEnd, context: EventContext): boolean {
  if (flow.witness !== "socket" || flow.state === "half-open" || end === "cut") return false;
  const socket = context.socket();
  return continues(flow, socket) && (end === "reset" || socket?.isHalfClosed === true);
}

function judgeEnd(flow: KnownFlow, record: ConntrackRecord, context: EventContext): EventVerdict {
  if (isEndedConnection(record)) return mayOutlast(flow, endOf(record), context) ? "look-for-end" : takeEnd(record);
  const isRemoved = record.isRequested === true;
  if (flow.witness === "socket") return flow.state === "half-open" && !isRemoved ? "take" : "look";
  // IPVS with direct routing: the entry sees one direction, and says nothing about the connection.
  if (witnessOf(record) === "socket") return "ignore";
  if (flow.state === "half-open") return "take";
  if (isRemoved) return "lose";
  return flow.witness === "ipvs" || hasStoppedAnswering(flow, context) ? "take" : "lose";
}

/** Whether only the timeout for unacknowledged data can explain that the entry has expired. */
function hasStoppedAnswering({ state, openedAtMs }: KnownFlow, context: EventContext): boolean {
  const { established, unacknowledged } = context.timeouts();
  const ageSeconds = (context.nowMs() - openedAtMs) / 1_000;
  return state === "open" && unacknowledged <= ageSeconds && ageSeconds < established;
}

/** Whether the socket can be that of the flow's connection, and has not ended. */
function continues({ cookie }: KnownFlow, socket: ObservedChange | undefined): boolean {
  if (socket === undefined || socket.state === "closed" || socket.state === "half-open") return false;
  return cookie <= 0 || cookie === socket.cookie;
}

/** What the kernel has for a flow's ends at one moment. */
export interface Look {
  /** Also in TIME_WAIT. */
  readonly socket: ObservedChange | undefined;
  readonly entry: ConntrackRecord | undefined;
  /** Whether the entry's first packet was the peer's. */
  readonly isFromPeer: boolean;
  /** The flow that a listing would show for both. */
  readonly listed: ObservedChange | undefined;
}

export type LookVerdict =
  | { readonly kind: "take"; readonly change: ObservedChange }
  /** `wait`: the connection may still get a socket. `lose`: as for an event. */
  | { readonly kind: "keep" | "end" | "wait" | "lose" }
  /** The socket is no flow, for example because a port is redirected to it. */
  | { readonly kind: "dismiss" };

/**
 * Whether the entry has outlived its connection, and would hide the handshake of the next one with these ends. It does if it began
 * in the middle, or reports no events. Without a socket, only a flow's end shows that the connection was local.
 */
export function isLeftOver(flow: KnownFlow | undefined, look: Look, verdict: LookVerdict): boolean {
  const { socket, entry, isFromPeer } = look;
  if (entry === undefined || witnessOf(entry) !== "socket") return false;
  if (isEndedConnection(entry))
    return isResetInMiddle(entry) && !isFromPeer && (socket?.state ?? "closed") === "closed";
  if (entry.isPickedUp !== true && flow?.standing !== "unheard") return false;
  return socket === undefined ? verdict.kind === "end" : socket.state === "closed";
}

/**
 * Whether the kernel has picked up a client's connection from the server's packet. If that connection ended silently, the
 * entry would take the client's next SYN for an invalid packet, and report no handshake.
 */
export function isReversed(flow: KnownFlow | undefined, { entry, isFromPeer }: Look): boolean {
  if (flow?.direction !== "in" || entry?.isPickedUp !== true || isFromPeer) return false;
  return isResetInMiddle(entry) || (entry.tcpState === "ESTABLISHED" && witnessOf(entry) === "socket");
}

/** Whether {@link judgeLook} needs the entry, which costs more to read than the socket. */
export function needsEntry(flow: KnownFlow | undefined, socket: ObservedChange | undefined): boolean {
  return flow?.witness !== "socket" || flow.standing === "partial" || (socket?.state ?? "closed") === "closed";
}

export function judgeLook(flow: KnownFlow | undefined, look: Look, nowMs: number): LookVerdict {
  if (flow === undefined) return judgeUnknown(look);
  if (flow.witness !== "socket") return judgeTranslated(flow, look);
  const { socket, entry } = look;
  if (socket?.state === "closed") return { kind: "end" };
  if (socket?.state === "half-open") return { kind: flow.cookie === 0 ? "wait" : "end" };
  if (socket !== undefined) return { kind: "take", change: socket };
  if (entry !== undefined && isEndedConnection(entry)) return { kind: "end" };
  return { kind: flow.cookie === 0 && nowMs - flow.openedAtMs < patienceMs(flow, look) ? "wait" : "end" };
}

/**
 * Whether a connection may have waited for a full accept queue during the last listing, which then shows a handshake or nothing.
 * The look is newer than the table: the connection may have ended, and the events that are not read yet will say how.
 * @param listed what the table has for the connection's ends
 */
export function waitedForAccept(listed: KnownFlow | undefined, openedAtMs: number, look: Look, nowMs: number): boolean {
  const { entry } = look;
  if (entry === undefined || witnessOf(entry) !== "socket") return false;
  if (entry.tcpState !== "ESTABLISHED" && !wasEstablished(entry)) return false;
  if (listed !== undefined) return true;
  const flow: KnownFlow = { state: "open", openedAtMs, direction: "in", witness: "socket", cookie: 0, standing: "own" };
  return judgeLook(flow, look, nowMs).kind !== "end";
}

function judgeUnknown({ socket, listed }: Look): LookVerdict {
  if (listed !== undefined && listed.state !== "closed") return { kind: "take", change: listed };
  return { kind: socket === undefined || socket.state === "closed" ? "keep" : "dismiss" };
}

function judgeTranslated(flow: KnownFlow, { entry, listed }: Look): LookVerdict {
  if (entry === undefined || witnessOf(entry) === "socket")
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
 */
function patienceMs(flow: KnownFlow, { entry, isFromPeer }: Look): number {
  if (flow.state === "half-open" && entry !== undefined) return isUnanswered(entry) ? unsureMs : handshakeMsMax;
  // The handshake may have lost its entry, and the next events may still show the connection.
  if (flow.state === "half-open") return flow.standing === "partial" ? unsureMs : 0;
  if (entry === undefined) return flow.direction === "out" ? 0 : unsureMs;
  if (entry.isPickedUp === true) return isFromPeer && isUnanswered(entry) ? handshakeMsMax : 0;
  if (entry.counters !== undefined && flow.standing === "own")
    return entry.counters.reply.packets <= 1 ? handshakeMsMax : 0;
  return entry.unacknowledged === "original" ? handshakeMsMax : unsureMs;
}
