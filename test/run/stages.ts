/** Runs suites in stages, and skips those that this machine does not support. */
import { spawnSync } from "node:child_process";
import { repositoryRoot } from "../check/files.ts";
import { sum, type Tally } from "./tally.ts";
import { printTime } from "./times.ts";

type Suite = () => Promise<Tally>;

/** Scripts that fail, and print the reasons, if tests can't run here. Those that set up install what is missing first. */
const scripts = {
  lab: ["bin/setup", "lab"],
  docker: ["bin/setup", "containers"],
  system: ["bin/setup", "check"],
  engine: ["test/containers/engine/check"],
} as const;

export type Need = keyof typeof scripts;

/** Returns the suite, or one that lists it as skipped. */
export function ifSupported(name: string, needs: readonly Need[], suite: Suite): Suite {
  for (const need of needs) {
    const { status, stdout, stderr } = spawnSync("sh", scripts[need], { cwd: repositoryRoot, encoding: "utf8" });
    if (status === 0) {
      process.stdout.write(stdout);
      continue;
    }
    const reasons = `${stdout}${stderr}`.replaceAll(/\n\s+because/g, ", because").trim();
    const leftOut = reasons.split("\n").map((why) => `all tests of "${name}": ${why}`);
    return async () => ({ passed: 0, failed: 0, leftOut });
  }
  return suite;
}

/** Runs suites at the same time: one that mostly waits, and one that uses the processors meanwhile. */
export async function stage(title: string, ...suites: readonly Suite[]): Promise<Tally> {
  process.stdout.write(`\n== ${title}\n`);
  const startMs = performance.now();
  const tallies = await Promise.all(suites.map((suite) => suite()));
  printTime("stage", title, performance.now() - startMs);
  return sum(tallies);
}
