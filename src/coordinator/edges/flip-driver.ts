/** Makes the calls of a flip, as src/core/remap/edges/driver-steps.ts decides them. */
import { afterLocate, afterMove, type DriverStep, type Moves } from "../../core/remap/edges/driver-steps.ts";
import type { DriverReport, RemapState } from "../../core/remap/record.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { DriverCalls } from "./driver-calls.ts";

export interface Flipping {
  /** False once a later remap has taken the address. */
  isWanted(): boolean;
  report(report: DriverReport): void;
}

/** Resolves when the flip has ended or is no longer wanted. Throws when the term ends. */
export async function driveFlip(
  { record, live }: RemapState,
  { isWanted, report }: Flipping,
  calls: DriverCalls,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  const { address, target: instance, targetPrivate } = record;
  const edge = record.edge?.name ?? "";
  let moves: Moves = { accepted: 0, ...(live.resumed && { unansweredAtMs: clock.monotonicMs() }) };
  const take = async (verb: "locate" | "move"): Promise<DriverStep | undefined> => {
    if (verb === "locate") {
      const found = await calls.call(edge, verb, { address }, isWanted);
      return found && afterLocate(record, moves, found, clock.monotonicMs());
    }
    const outcome = await calls.call(edge, verb, { address, instance, private: targetPrivate }, isWanted);
    return outcome && afterMove(moves, outcome, clock.monotonicMs());
  };
  for (let step = await take("locate"); step !== undefined; step = await take(step.next.verb)) {
    moves = step.moves;
    report(step.report);
    if (step.next === undefined) return;
    await clock.sleep(step.next.inMs, signal);
  }
}
