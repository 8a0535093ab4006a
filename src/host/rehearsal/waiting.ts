/** What the checks of a rehearsal share: their results, and how long they wait. */
import { systemClock } from "../../runtime/clock.ts";
import { intervalMs } from "./protocol.ts";

export interface RehearsalEndpoint {
  readonly host: string;
  readonly port: number;
}

export interface KindResult {
  readonly kind: string;
  readonly count: number;
  /** One for each connection that broke. */
  readonly faults: readonly string[];
  /** Absent for idle connections. */
  readonly longestPauseMs?: number;
}

/** Longer than TCP's retransmissions after a gap of some seconds. */
export const answerMs = 20_000;

/** Returns when the condition holds, or after {@link answerMs}. */
export async function untilAnswered(isAnswered: () => boolean, signal: AbortSignal): Promise<void> {
  const endMs = systemClock.monotonicMs() + answerMs;
  while (!isAnswered() && systemClock.monotonicMs() < endMs) await systemClock.sleep(intervalMs, signal);
}
