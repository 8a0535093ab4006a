/** Runs one command. */
import { type Command, CommanderError } from "commander";
import type { Host } from "./command.ts";
import { type ExitCode, exitCodes } from "./exit-code.ts";
import { explainFailure } from "./failure.ts";
import { explainGuess } from "./guesses.ts";
import { warnOfReplacedValues } from "./repeated-options.ts";
import type { Shell } from "./shell.ts";

/** Returns a tree of commands that has at least the one of this name. */
export type ProgramOf = (host: Host, name: string | undefined) => Promise<Command>;

export async function runProgram(
  programOf: ProgramOf,
  shell: Shell,
  args: readonly string[],
  handOver: () => void,
): Promise<ExitCode> {
  let code: ExitCode = exitCodes.done;
  const finish = (ended: ExitCode): void => {
    code = ended;
  };
  try {
    const program = await programOf({ shell, finish, handOver }, args[0]);
    warnOfReplacedValues(program, shell.terminal.note);
    explainGuess(program, args);
    await program.parseAsync(args, { from: "user" });
    return code;
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? exitCodes.done : exitCodes.wrongUsage;
    if (shell.signal.aborted) return exitCodes.interrupted;
    const failure = explainFailure(error);
    for (const line of failure.lines) shell.terminal.note(line);
    return failure.exitCode;
  }
}
