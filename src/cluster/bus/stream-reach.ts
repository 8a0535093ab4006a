/** How far back a stream reaches. Pure. */
import type { StreamInfo } from "nats";

export function firstSequence({ state }: StreamInfo): number {
  return state.messages === 0 ? state.last_seq + 1 : state.first_seq;
}

/**
 * The stream has every message that it has stored since this time. Undefined: it has removed none.
 *
 * The present limits can't narrow that down, because they may have been lower, and an operator may have purged the stream.
 */
export function completeSinceMs(stream: StreamInfo, nowMs: number): number | undefined {
  if (firstSequence(stream) <= 1) return undefined;
  const { messages, first_ts, last_ts } = stream.state;
  if (messages > 0) return Date.parse(first_ts);
  const lastMs = Date.parse(last_ts);
  // An empty stream may report the year 1 or 1970.
  return lastMs > 0 ? lastMs + 1 : nowMs;
}

/** A stream that was restored in a cluster has messages from before its creation. */
export function beganAtMs({ created, state }: StreamInfo): number {
  const createdMs = Date.parse(String(created));
  return state.messages > 0 ? Math.min(createdMs, Date.parse(state.first_ts)) : createdMs;
}
