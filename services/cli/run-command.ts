/** Runs any command from the modules as they are. */
import { labPrograms } from "./commands/lab.ts";
import { endAtClosedPipe, exitAfterOutput } from "./process-end.ts";
import { programFor } from "./program.ts";
import { runProcess } from "./run-process.ts";

export async function run(args: readonly string[]): Promise<never> {
  const lab = labPrograms.find(({ name }) => name === args[0]);
  if (lab === undefined) return await runProcess(programFor, args);
  endAtClosedPipe();
  return await exitAfterOutput(await lab.run(args.slice(1)));
}
