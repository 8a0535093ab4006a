/** Runs one command. */
import { type Command, CommanderError } from "commander";
import type { Host } from "./command.ts";
import { isService, registerServices } from "./commands/services.ts";
import { type ExitCode, exitCodes } from "./exit-code.ts";
import { explainFailure } from "./failure.ts";
import { rootCommand } from "./root-command.ts";
import type { Shell } from "./shell.ts";

const helpCodes = new Set(["commander.helpDisplayed", "commander.version"]);

export async function runProgram(shell: Shell, args: readonly string[], handOver: () => void): Promise<ExitCode> {
  let code: ExitCode = exitCodes.done;
  const finish = (ended: ExitCode): void => {
    code = ended;
  };
  try {
    const program = await programFor(args[0], { shell, finish, handOver });
    await program.parseAsync(args, { from: "user" });
    return code;
  } catch (error) {
    if (error instanceof CommanderError) return helpCodes.has(error.code) ? exitCodes.done : exitCodes.wrongUsage;
    if (shell.signal.aborted) return exitCodes.interrupted;
    const failure = explainFailure(error);
    for (const line of failure.lines) shell.terminal.note(line);
    return failure.exitCode;
  }
}

/** A service does not load the other commands, because their code would stay in its memory. */
async function programFor(name: string | undefined, host: Host): Promise<Command> {
  if (!isService(name)) return (await import("./program.ts")).buildProgram(host);
  const program = rootCommand();
  registerServices(program, host);
  return program;
}
