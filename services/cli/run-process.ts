/** Runs a command as this process: with its terminal, its signals and its exit code. */
import { systemClock } from "../../src/runtime/clock.ts";
import { endAtClosedPipe, exitAfterOutput } from "./process-end.ts";
import { type ProgramOf, runProgram } from "./run-program.ts";
import { createShell } from "./shell.ts";
import { processTerminal } from "./terminal.ts";

const keepAliveMs = 3_600_000;

export async function runProcess(programOf: ProgramOf, args: readonly string[]): Promise<never> {
  const controller = new AbortController();
  const interrupt = (): void => {
    if (controller.signal.aborted) process.exit(130);
    controller.abort();
  };
  process.on("SIGINT", interrupt);
  endAtClosedPipe();

  const shell = createShell(processTerminal(process.env), process.env, systemClock, controller.signal);
  // Time limits don't keep Node.js running. Without this timer, it would exit with 13 while a command waits for only one of them.
  const running = setInterval(() => undefined, keepAliveMs);
  const handOver = (): void => {
    process.off("SIGINT", interrupt);
    clearInterval(running);
  };
  // The arguments contain a token. Setting the title replaces them in the list of processes.
  if (args[0] === "join") process.title = "baton join";
  const code = await runProgram(programOf, shell, args, handOver);
  clearInterval(running);
  return await exitAfterOutput(code);
}
