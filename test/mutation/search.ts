/** Looks for a test that catches a mutant, among those that reach it. */
import type { Outcome, TestRecord, Trial } from "./trial.ts";
import { generousLimits, type Worker } from "./worker.ts";

type Trials = Pick<Worker, "run" | "stop">;

export interface Test extends TestRecord {
  readonly file: string;
}

export interface Catch {
  readonly file: string;
  readonly result: Outcome["result"];
}

/** Runs the files without a mutant, and returns for each mutant the passing tests that reach it. */
export async function survey(worker: Trials, files: readonly string[]): Promise<ReadonlyMap<number, Test[]>> {
  const reaching = new Map<number, Test[]>();
  for (const file of files) {
    const { result, tests, shared } = await worker.run({ file, limits: generousLimits });
    if (result !== "passed") console.error(`${file} has ${result} without a mutant; only its passing tests count`);
    for (const test of tests.map((record) => ({ ...record, file })))
      for (const mutant of new Set([...shared, ...test.reached]))
        reaching.set(mutant, [...(reaching.get(mutant) ?? []), test]);
  }
  return reaching;
}

function limitsFor(tests: readonly TestRecord[]): Trial["limits"] {
  return {
    processorMs: tests.reduce((sum, test) => sum + 10 * test.processorMs, 1_000),
    idleMs: tests.reduce((sum, test) => sum + 3 * test.elapsedMs, 10_000),
  };
}

/** One trial runs those tests of a file whose costs have the same order of magnitude. The cheapest come first. */
function batchesOf(tests: readonly Test[], budgetMs: number): Test[][] {
  let spentMs = 0;
  const affordable = tests
    .toSorted((one, other) => one.processorMs - other.processorMs)
    .filter((test) => {
      spentMs += test.processorMs;
      return spentMs <= budgetMs;
    });
  const keyOf = (test: Test): string => `${test.file} ${Math.floor(Math.log10(10 + test.processorMs))}`;
  return [...Map.groupBy(affordable, keyOf).values()];
}

export async function findCatch(
  worker: Trials,
  mutant: number,
  tests: readonly Test[],
  budgetMs: number,
): Promise<Catch | undefined> {
  for (const batch of batchesOf(tests, budgetMs)) {
    const trial = { file: batch[0]?.file ?? "", tests: batch.map(({ id }) => id), limits: limitsFor(batch) };
    const { result, failedTest } = await worker.run({ ...trial, mutant });
    if (result === "passed") continue;
    // A test may also fail because of what an earlier trial has left behind, or because it needs a skipped test.
    const control = await worker.run({ ...trial, tests: failedTest === undefined ? trial.tests : [failedTest] });
    if (control.result === "passed") return { file: trial.file, result };
    worker.stop();
    const whole = { file: trial.file, limits: generousLimits };
    const clean = await worker.run(whole);
    if (clean.result !== "passed") continue;
    const again = await worker.run({ ...whole, mutant, limits: limitsFor(clean.tests) });
    worker.stop();
    if (again.result !== "passed") return { file: trial.file, result: again.result };
  }
  return undefined;
}
