/** The tables at the end of a soak. Pure. */
import { percentText } from "../../run/demand/pressure.ts";
import { lastLine, sum, type Tally } from "../../run/tally.ts";
import type { Job } from "./jobs.ts";
import type { Attempt } from "./journal.ts";

export interface Result {
  readonly job: Job;
  /** Oldest first. */
  readonly attempts: readonly Attempt[];
}

/** The newest attempt of each job counts, and so do the failures of earlier ones. */
export function tallyOfAll(results: readonly Result[]): Tally {
  const counted = ({ tally }: Attempt, index: number, all: readonly Attempt[]): Tally =>
    index === all.length - 1 ? tally : { passed: 0, failed: tally.failed, leftOut: [] };
  return sum(results.flatMap(({ attempts }) => attempts.map(counted)));
}

export function lineOf({ part, path }: Job, { tally, startMs, endMs, pressurePercent, log }: Attempt): string {
  const figures = `${clockTime(endMs - startMs)}  pressure ${percentText(pressurePercent).padStart(5)}`;
  const line = `${figures}  ${part.name.padEnd(10)}  ${path}`;
  return tally.failed > 0 ? `failed  ${line}: ${log}` : `passed  ${line}`;
}

/** A line for each attempt, the skipped tests, the table of the parts, and the last line that `npm test` has, too. */
export function summaryOf(title: string, results: readonly Result[]): string {
  const total = tallyOfAll(results);
  const row = (name: string, ...cells: readonly (string | number)[]): string =>
    name.padEnd(12) + cells.map((cell) => String(cell).padStart(9)).join("");
  return [
    ...results.flatMap(({ job, attempts }) => attempts.map((attempt) => lineOf(job, attempt))),
    ...total.leftOut.map((test) => `skipped: ${test}`),
    "",
    title,
    row("part", "passed", "failed", "skipped", "time"),
    ...[...Map.groupBy(results, ({ job }) => job.part.name), ["total", results] as const].map(([name, some]) => {
      const { passed, failed, leftOut } = tallyOfAll(some);
      return row(name, passed, failed, leftOut.length, clockTime(elapsedMs(some)));
    }),
    "",
    lastLine(total),
  ].join("\n");
}

/** The time during which at least one of the attempts ran. */
function elapsedMs(results: readonly Result[]): number {
  let [totalMs, untilMs] = [0, 0];
  for (const { startMs, endMs } of results.flatMap(({ attempts }) => attempts).sort((a, b) => a.startMs - b.startMs)) {
    totalMs += Math.max(0, endMs - Math.max(startMs, untilMs));
    untilMs = Math.max(untilMs, endMs);
  }
  return totalMs;
}

/** Hours, minutes and seconds: "1:02:03". */
function clockTime(ms: number): string {
  return `${Math.floor(ms / 3_600_000)}${new Date(ms).toISOString().slice(13, 19)}`;
}
