/** Prints how long stages and files took. `.ci/run` collects these lines, and only it gets those of files. */
import type { Reporter, TestModule } from "vitest/node";

/** Shorter files would only fill the log. */
const slowFileMs = 10_000;

export function printTime(kind: "stage" | "file", name: string, durationMs: number): void {
  process.stdout.write(`\ntime of ${kind}: ${String(Math.round(durationMs / 1_000)).padStart(5)} s  ${name}\n`);
}

/** The times in vitest's JSON report leave out the hooks, which start the labs. */
// biome-ignore lint/style/noDefaultExport: vitest loads the default export
export default class SlowFileReporter implements Reporter {
  onTestModuleEnd(module: TestModule): void {
    const { collectDuration, duration } = module.diagnostic();
    if (process.env["CI"] === "true" && collectDuration + duration >= slowFileMs)
      printTime("file", module.relativeModuleId, collectDuration + duration);
  }
}
