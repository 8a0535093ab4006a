/** Times the rounds in which a leader evaluates what changes without an event, such as deadlines. */
import type { Clock } from "../runtime/clock.ts";
import { News } from "../runtime/pulse.ts";
import type { Mirror } from "./store/mirror.ts";

/** It bounds how late a deadline or a failed holder is noticed. */
const tickMs = 200;
const calmPeriodMs = 500;
/** The leader takes every tick for this long after its start, and after it has stored a record. */
const briskMs = 15_000;

/** Returns a function that waits for the next round, and throws the abort reason. */
export function leaderTicks(
  { mirror, clock }: { readonly mirror: Pick<Mirror, "onChange">; readonly clock: Clock },
  signal: AbortSignal,
): (isBusy: boolean) => Promise<void> {
  const news = new News();
  let storedMs = clock.monotonicMs();
  mirror.onChange((_change, writer) => {
    if (writer === undefined) return;
    storedMs = clock.monotonicMs();
    news.notify();
  }, signal);
  return (isBusy) =>
    isBusy || clock.monotonicMs() - storedMs < briskMs
      ? clock.sleep(tickMs, signal)
      : news.waitOrPulse(clock, calmPeriodMs, signal);
}
