/** How the process of a command ends. */

/** A reader such as `head` that closes the pipe early is not an error. */
export function endAtClosedPipe(): void {
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code !== "EPIPE") throw error;
    process.exit(0);
  });
}

export async function exitAfterOutput(code: number): Promise<never> {
  // Exiting before the streams are flushed would truncate output to a pipe.
  await Promise.all([process.stdout, process.stderr].map((stream) => new Promise((done) => stream.write("", done))));
  process.exit(code);
}
