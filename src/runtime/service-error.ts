/**
 * A problem of the environment that prevents a service from running. It is not a bug, so it is reported without a stack
 * trace. `message` names the cause and the next step.
 */
export class ServiceError extends Error {
  override readonly name = "ServiceError";
  /** Exit code of the process: 3 if another process controls this host's kernel, else 1. */
  readonly exitCode: 1 | 3;

  constructor(message: string, exitCode: 1 | 3 = 1) {
    super(message);
    this.exitCode = exitCode;
  }
}

/** The code of an error of Node.js, such as `ENOENT`. Under Jest, such an error is no instance of the global `Error`. */
export function systemCodeOf(error: unknown): string | undefined {
  return typeof error === "object" && error !== null && "code" in error ? String(error.code) : undefined;
}
