/** Finds out where this host would accept clients if it held an address. */
import { type HostSockets, listListeners, serves } from "../../host/connections/listeners.ts";
import type { Service } from "./wish.ts";

/** Reads the kernel once. @throws KernelError */
export function listenersOf(kernel: HostSockets): (service: Service) => boolean {
  const listeners = listListeners(kernel);
  return (service) => listeners.some((listener) => serves(listener, service));
}
