/** Ports without which an agent or a gateway still keeps connections. Any user can bind them first, and must not stop it that way. */
import { isPortInUse } from "../../../runtime/listen-fault.ts";
import type { Logger } from "../../../runtime/log.ts";
import { type Open, openLater } from "../../../runtime/open-later.ts";
import type { ServiceError } from "../../../runtime/service-error.ts";
import { listenersBeside } from "../processes.ts";

/** False if only root listens at the port. That is a mistake in the configuration, which the service reports by its exit. */
export function isTakenByUser(error: unknown, port: number): boolean {
  if (!isPortInUse(error)) return false;
  const listeners = listenersBeside("self").filter(({ localPort }) => localPort === port);
  return listeners.length === 0 || listeners.some(({ uid }) => uid !== 0);
}

/** Opens the port now, or when a user has released it. Rejects with any other error of `open`. */
export async function openOptionalPort(port: number, log: Logger, open: Open): Promise<Disposable | AsyncDisposable> {
  try {
    return await open();
  } catch (error) {
    if (!isTakenByUser(error, port)) throw error;
    log.error(`running without this port until it is free: ${(error as ServiceError).message}`);
  }
  return openLater(async () => {
    const listener = await open();
    log.info({ port }, "opened the port that another process had");
    return listener;
  });
}
