/** The state machine that says how well the kernel's tracking entry covers a flow. A UDP flow keeps its first state. */
import type { LiveFlowState } from "./flow.ts";
import type { ConntrackRecord } from "./observe.ts";

/**
 * - `complete`: the entry began with the connection, and reports events.
 * - `partial`: the entry is older or younger than the connection, or gone. It may miss the end, and its counters are wrong.
 * - `found`: a listing has found the flow. If the entry began without a subscriber, it never reports an event.
 * - `reporting`: a listing has found the flow, and the entry has reported an event since.
 * - `lost`: the entry of a translated connection is gone. The flow waits in lost-flows.ts.
 */
export type TrackingState = "complete" | "partial" | "found" | "reporting" | "lost";

/**
 * - `updated`: an entry that has seen a handshake has reported an update.
 * - `diverged`: the entry has begun or ended in the middle of the connection.
 * - `vanished`: a translated connection has no entry any more.
 * - `listed`: a listing shows the entry of a translated connection.
 * - `ended`: the flow has left the table.
 */
export type TrackingChange = "updated" | "diverged" | "vanished" | "listed" | "ended";

const transitions: Readonly<Record<TrackingState, Readonly<Record<TrackingChange, TrackingState>>>> = {
  complete: { updated: "complete", diverged: "partial", vanished: "lost", listed: "complete", ended: "complete" },
  partial: { updated: "partial", diverged: "partial", vanished: "lost", listed: "partial", ended: "partial" },
  found: { updated: "reporting", diverged: "partial", vanished: "lost", listed: "found", ended: "found" },
  reporting: { updated: "reporting", diverged: "partial", vanished: "lost", listed: "reporting", ended: "reporting" },
  lost: { updated: "partial", diverged: "partial", vanished: "lost", listed: "found", ended: "partial" },
};

export function nextTracking(state: TrackingState, change: TrackingChange): TrackingState {
  return transitions[state][change];
}

/**
 * An entry that reports a TCP connection later than with its SYN has had other packets before.
 * @param record the event that has shown the flow; undefined for a listing
 */
export function firstTracking(state: LiveFlowState, record: ConntrackRecord | undefined): TrackingState {
  if (record === undefined) return "found";
  return record.protocol === "udp" || (record.event === "new" && state === "half-open") ? "complete" : "partial";
}

/** What an event means for a flow that the table has already. */
export function trackingChangeOf({ event, isPickedUp }: ConntrackRecord): TrackingChange {
  return event === "update" && isPickedUp !== true ? "updated" : "diverged";
}

export function isFromListing(state: TrackingState | undefined): boolean {
  return state === "found" || state === "reporting";
}
