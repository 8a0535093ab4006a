/** What the steps of a drain need from the command that runs them. */
import { spawn } from "node:child_process";
import type { Caller } from "../../../src/floating/handover/steps.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { hasLostReader } from "../process-end.ts";
import type { Shell } from "../shell.ts";
import { type DrainOptions, resetsConnections } from "./drain-options.ts";
import type { FloatingOptions } from "./host-config.ts";

export function callerOf({ terminal }: Shell, { json, ignore }: FloatingOptions & Pick<Caller, "ignore">): Caller {
  return {
    ignore,
    say: (text) => (json ? terminal.note(text) : terminal.lines([[text]])),
    note: (text) => terminal.note(text),
    errorOf: (outcome, { found, next }) => new CommandFailed(exitCodes[outcome], found, next),
  };
}

/** Ends the wait if nobody reads its output any more. A command that must still reset connections goes on. */
export function expectReader(options: DrainOptions): void {
  if (hasLostReader() && !resetsConnections(options))
    throw new CommandFailed(exitCodes.closedPipe, "the reader of the command's output has gone");
}

/** Starts a process that resumes if this one ends before it has disposed the result. A host with a stopped server stays drained. */
export function resumeIfKilled({ directory }: FloatingOptions): Disposable {
  const baton = [process.execPath, ...process.argv.slice(1, 2)];
  const command = [
    ...baton,
    "floating",
    "resume",
    "--wait-for-servers=1s",
    ...(directory === undefined ? [] : ["--directory", directory]),
  ];
  const guard = spawn("/bin/sh", ["-c", 'read -r _; exec "$@"', "baton-guard", ...command], {
    detached: true,
    stdio: ["pipe", "ignore", "ignore"],
  });
  return { [Symbol.dispose]: () => void guard.kill("SIGKILL") };
}
