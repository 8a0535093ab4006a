/** How the process of a command ends. */

let closedPipeCode = 0;

/** A reader such as `head` that closes the pipe early is not an error. */
export function endAtClosedPipe(): void {
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code !== "EPIPE") throw error;
    process.exit(closedPipeCode);
  });
}

/** For a command whose exit code 0 says that a host is free or in service. 141 is what a shell reports for SIGPIPE. */
export function failAtClosedPipe(): void {
  closedPipeCode = 141;
}

/** Lets the command finish its work after its terminal or its pipes have closed. */
export function outliveTerminal(): void {
  const ignore = (): void => {};
  process.on("SIGHUP", ignore);
  for (const stream of [process.stdout, process.stderr]) stream.removeAllListeners("error").on("error", ignore);
}

export async function exitAfterOutput(code: number): Promise<never> {
  // Exiting before the streams are flushed would truncate output to a pipe.
  await Promise.all([process.stdout, process.stderr].map((stream) => new Promise((done) => stream.write("", done))));
  process.exit(code);
}
