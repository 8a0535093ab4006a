/** Runs parts of the soak one after another, whatever their results are, and writes the table at the end. */
import { lastLine, oneFailure, sum, type Tally } from "../../run/tally.ts";
import type { Part } from "./parts.ts";

export interface Result {
  readonly name: string;
  readonly tally: Tally;
  readonly durationMs: number;
}

export async function runParts(
  parts: readonly Part[],
  execute: (part: Part) => Promise<Tally>,
  say: (text: string) => void,
): Promise<readonly Result[]> {
  const results: Result[] = [];
  for (const part of parts) {
    say(`\n== ${part.name}: ${part.about}`);
    const startMs = performance.now();
    const tally = await execute(part).catch((error: unknown) => {
      say(`${part.name} could not run: ${String(error)}`);
      return oneFailure;
    });
    results.push({ name: part.name, tally, durationMs: performance.now() - startMs });
  }
  return results;
}

export function totalOf(results: readonly Result[]): Result {
  const durationMs = results.reduce((total, result) => total + result.durationMs, 0);
  return { name: "total", tally: sum(results.map(({ tally }) => tally)), durationMs };
}

/** The skipped tests, the table, and the last line that `npm test` has, too. */
export function summaryOf(results: readonly Result[]): string {
  const total = totalOf(results);
  const row = (name: string, ...cells: readonly (string | number)[]): string =>
    name.padEnd(12) + cells.map((cell) => String(cell).padStart(9)).join("");
  return [
    ...total.tally.leftOut.map((test) => `skipped: ${test}`),
    "",
    row("part", "passed", "failed", "skipped", "time"),
    ...[...results, total].map(({ name, tally, durationMs }) =>
      row(name, tally.passed, tally.failed, tally.leftOut.length, clockTime(durationMs)),
    ),
    "",
    lastLine(total.tally),
  ].join("\n");
}

/** Hours, minutes and seconds: "1:02:03". */
function clockTime(ms: number): string {
  return `${Math.floor(ms / 3_600_000)}${new Date(ms).toISOString().slice(13, 19)}`;
}
