/** The option `--drain-at-shutdown` of `baton floating add`. */
import { type ExitCode, exitCodes } from "../exit-code.ts";
import type { FloatingOptions } from "../floating/host-config.ts";
import type { Shell } from "../shell.ts";
import type { ShutdownLimit } from "./limit.ts";
import { describeShutdown, expectShutdownUnits, setShutdownLimit } from "./units.ts";

export interface ShutdownOption extends FloatingOptions {
  readonly drainAtShutdown?: ShutdownLimit;
  readonly dryRun?: true;
}

/** Refuses before `add` has changed anything, and sets the limit only if `add` succeeds. */
export async function withShutdownLimit(
  shell: Shell,
  options: ShutdownOption,
  add: () => Promise<ExitCode>,
): Promise<ExitCode> {
  const { drainAtShutdown: limit, directory, dryRun, json } = options;
  if (limit === undefined || dryRun) return await add();
  if (limit !== "off") expectShutdownUnits(directory);
  const code = await add();
  if (code !== exitCodes.done || directory !== undefined) return code;
  setShutdownLimit(limit);
  if (limit !== "off") await (await import("./obstacle.ts")).warnOfObstacles(shell);
  if (!json) shell.terminal.lines([[describeShutdown(limit)]]);
  return code;
}
