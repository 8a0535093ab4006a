/** Explains to operators why a service can't listen at an address. */
import { ServiceError } from "./service-error.ts";

const causes: Readonly<Record<string, string>> = {
  EADDRINUSE: "another process listens there: stop it, or choose another port",
  EACCES: "this user may not listen there: choose a port above 1023",
  EADDRNOTAVAIL: "this host does not have the address: choose one of its own, or 0.0.0.0",
};

export class ListenFault extends ServiceError {
  /** The system's code, such as "EADDRINUSE". */
  readonly errno: string | undefined;

  /** `what` is the setting, such as "admin.listen". grpc-js has the system's code only in its message. */
  constructor(what: string, address: string, error: Error) {
    const errno = "code" in error ? String(error.code) : /\bE[A-Z]+\b/.exec(error.message)?.[0];
    const cause = errno === undefined ? undefined : causes[errno];
    super(
      `${what} ${address}: ${cause === undefined ? `can't listen there: ${error.message}` : `${cause} (${errno})`}`,
    );
    this.errno = errno;
  }
}

export function isPortInUse(error: unknown): boolean {
  return error instanceof ListenFault && error.errno === "EADDRINUSE";
}
