/** How the process of a command ends. */
import { exitCodes } from "./exit-code.ts";

let closedPipeCode = 0;
let isPipeClosed = false;

/** A reader such as `head` that closes the pipe early is not an error. */
export function endAtClosedPipe(): void {
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code !== "EPIPE") throw error;
    process.exit(closedPipeCode);
  });
}

/** For a command whose exit code 0 says that a host is free or in service. */
export function failAtClosedPipe(): void {
  closedPipeCode = exitCodes.closedPipe;
}

/** Lets the command finish its work after its terminal or its pipes have closed. */
export function outliveTerminal(): void {
  const note = ({ code }: NodeJS.ErrnoException): void => {
    isPipeClosed ||= code === "EPIPE";
  };
  process.on("SIGHUP", () => {});
  for (const stream of [process.stdout, process.stderr]) stream.removeAllListeners("error").on("error", note);
}

/** Whether a write has found its pipe closed since {@link outliveTerminal}. */
export function hasLostReader(): boolean {
  return isPipeClosed;
}

export async function exitAfterOutput(code: number): Promise<never> {
  // Exiting before the streams are flushed would truncate output to a pipe.
  await Promise.all([process.stdout, process.stderr].map((stream) => new Promise((done) => stream.write("", done))));
  process.exit(code);
}
