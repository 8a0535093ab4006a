/** How the process of a command ends. */

/** A reader such as `head` that closes the pipe early is not an error. */
export function endAtClosedPipe(): void {
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code !== "EPIPE") throw error;
    process.exit(0);
  });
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
