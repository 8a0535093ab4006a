/** `baton doctor --fix`: shows the checks' commands, and runs them. */
import { spawnSync } from "node:child_process";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import type { Shell } from "../shell.ts";
import type { CheckResult } from "./check.ts";

export function fixesOf(results: readonly CheckResult[]): string[] {
  return [...new Set(results.flatMap(({ fixes = [] }) => fixes))];
}

/** Returns whether it has changed the host. */
export async function applyFixes(
  { terminal, signal }: Shell,
  results: readonly CheckResult[],
  isConfirmed: boolean,
): Promise<boolean> {
  const fixes = fixesOf(results);
  if (fixes.length === 0) {
    terminal.note("There is nothing that --fix can mend.");
    return false;
  }
  terminal.note("These commands mend this host:");
  for (const fix of fixes) terminal.note(`  ${fix.replaceAll(" && ", " &&\n    ")}`);
  if (!isConfirmed && !terminal.interactive)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      "nothing was changed, because there is no terminal to ask",
      "add --yes",
    );
  if (!isConfirmed && !(await terminal.confirm("Run them?", signal))) return false;
  for (const fix of fixes) {
    // Standard output is for the results.
    const { status } = spawnSync("sh", ["-c", fix], { stdio: ["ignore", process.stderr, process.stderr] });
    if (status !== 0) throw new CommandFailed(exitCodes.failed, `this command has failed: ${fix}`);
  }
  return true;
}
