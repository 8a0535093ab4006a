/** Decides which changes of a flow are the beginning and the end of a connection. */
import type { FlowKey, FlowState, LiveFlowState } from "./flow.ts";
import { type ConntrackRecord, isAssured } from "./observe.ts";

/** How a flow has ended, as far as its own host can tell. */
export type FlowEnd = "closed" | "reset" | "timed-out" | "cut" | "unknown";

/** Learns of each connection from the flow table: `closed` follows exactly those calls of `opened` that return true. */
export interface LifecycleListener {
  /** While this is true, a listing need not call `opened` for the flows that the table has already. */
  readonly isOff?: boolean;
  /** Returns the opening time for a flow that begins now. */
  openingTime(key: FlowKey, atMs: number): number;
  /** `isFound`: no event has shown its beginning. After false, the next listing calls it again. */
  opened(key: FlowKey, openedAtMs: number, isFound: boolean): boolean;
  /** `isPartial`: the record's entry has not counted exactly this connection. */
  closed(key: FlowKey, openedAtMs: number, end: FlowEnd, record?: ConntrackRecord, isPartial?: boolean): void;
}

/** For the record of a TCP connection that has left its handshake. False if that was refused or given up. */
export function wasEstablished(record: ConntrackRecord): boolean {
  return isAssured(record) || record.tcpState === "FIN_WAIT" || record.tcpState === "TIME_WAIT";
}

/**
 * Whether a change proves a connection. Without `record`, it comes from a listing. A flow that is first seen while it closes
 * proves none, because its socket and its tracking entry end at different moments: it may have had its events already.
 */
export function provesConnection(
  before: LiveFlowState | undefined,
  after: FlowState,
  record: ConntrackRecord | undefined,
): boolean {
  if (after === "half-open") return false;
  if (record?.protocol === "tcp") return wasEstablished(record) && (after === "open" || before === "half-open");
  return after === "open" || (after === "closing" && before === "half-open");
}

export function endOf({ event, tcpState, isRequested, timeoutSeconds = 0 }: ConntrackRecord): FlowEnd {
  if (tcpState === "TIME_WAIT") return "closed";
  // baton changes the tracking entry of each flow that it cuts.
  if (isRequested && event === "update") return "cut";
  if (tcpState === "CLOSE") return "reset";
  return isRequested || timeoutSeconds > 0 ? "unknown" : "timed-out";
}
