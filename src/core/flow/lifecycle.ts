/** Decides which changes of a flow are the beginning and the end of a connection. */
import type { FlowDirection, FlowKey, LiveFlowState } from "./flow.ts";
import { type ConntrackRecord, isAssured, isTranslated, isUnanswered, type ObservedChange } from "./observe.ts";
import type { TrackingState } from "./tracking-state.ts";

/** How a flow has ended, as far as its own host can tell. */
export type FlowEnd = "closed" | "reset" | "timed-out" | "cut" | "unknown";

export interface Beginning {
  /** By the wall clock. The connection's id contains it. */
  readonly openedAtMs: number;
  /** The same moment by a clock that does not step. */
  readonly steadyMs: number;
  readonly direction: FlowDirection | undefined;
}

/** Learns of each connection from the flow table: `closed` follows exactly those calls of `opened` that return true. */
export interface LifecycleListener {
  /** While this is true, a listing need not call `opened` for the flows that the table has already. */
  readonly isOff?: boolean;
  /** For a flow that enters the table now. `direction`: absent unless the kernel has shown it. */
  begin(key: FlowKey, atMs: number, direction: FlowDirection | undefined): Beginning;
  /** `isFound`: no event has shown its beginning. After false, the next listing calls it again. */
  opened(key: FlowKey, beginning: Beginning, isFound: boolean, tracking?: TrackingState): boolean;
  closed(key: FlowKey, beginning: Beginning, end: FlowEnd, record?: ConntrackRecord, tracking?: TrackingState): void;
}

/** For the record of a TCP connection that has left its handshake. False if that was refused or given up. */
export function wasEstablished(record: ConntrackRecord): boolean {
  const { tcpState } = record;
  return tcpState === "FIN_WAIT" || tcpState === "TIME_WAIT" || (isAssured(record) && record.lacksLastAck !== true);
}

/**
 * Whether a change proves a connection. Without `record`, it comes from a listing. A flow that is first seen after both FINs
 * proves none, because its socket and its tracking entry end at different moments: it may have had its events already.
 */
export function provesConnection(
  before: LiveFlowState | undefined,
  { state: after, isHalfClosed }: Pick<ObservedChange, "state" | "isHalfClosed">,
  record: ConntrackRecord | undefined,
): boolean {
  if (after === "half-open") return false;
  if (record?.protocol === "tcp") return wasEstablished(record) && (after === "open" || before === "half-open");
  return after === "open" || (after === "closing" && (before === "half-open" || isHalfClosed === true));
}

/**
 * An entry takes the first packet that it sees for the beginning, also in the middle of a TCP connection. But a peer's
 * packet is translated only on its way to a server.
 */
export function shownDirection(
  { key, state, direction }: ObservedChange,
  record: ConntrackRecord | undefined,
): FlowDirection | undefined {
  if (state === "half-open" || key.protocol === "udp") return direction;
  if (direction === "in" && (record === undefined || isTranslated(record))) return direction;
  const hasHandshake = record?.tcpState !== undefined && record.isPickedUp === false && record.isRequested !== true;
  return hasHandshake ? direction : undefined;
}

export function endOf({ event, tcpState, isRequested, timeoutSeconds = 0 }: ConntrackRecord): FlowEnd {
  if (tcpState === "TIME_WAIT") return "closed";
  // baton changes the tracking entry of each flow that it cuts.
  if (isRequested && event === "update") return "cut";
  if (tcpState === "CLOSE") return "reset";
  return isRequested || timeoutSeconds > 0 ? "unknown" : "timed-out";
}

/**
 * Like {@link endOf}, for a flow whose state was `before`. After a normal close, a host answers a repeated ACK with a reset.
 * An entry that may have missed a FIN can't tell that from a reset of the connection.
 */
export function endAfter(before: LiveFlowState | undefined, record: ConntrackRecord): FlowEnd {
  const end = endOf(record);
  const mayHaveClosed = before === "closing" && (record.isPickedUp === true || isUnanswered(record));
  return end === "reset" && mayHaveClosed ? "unknown" : end;
}
