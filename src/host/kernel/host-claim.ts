/**
 * What an agent or a gateway checks before it changes a host: it has the required capabilities, and no other baton
 * process manages the host.
 */
import { ServiceError } from "../../runtime/service-error.ts";
import { type Capability, requireNetworkCapabilities } from "./capabilities.ts";
import { lockHost } from "./host-lock.ts";
import { KernelError } from "./kernel-error.ts";

/**
 * @param service name for messages: "agent vm-a"
 * @throws ServiceError, KernelError
 */
export async function claimHost(service: string, unneeded?: Capability): Promise<AsyncDisposable> {
  requireNetworkCapabilities(unneeded);
  const claim = await lockHost(service);
  if (claim.ok) return claim.lock;
  throw new ServiceError(`${claim.holder} already manages this host's kernel: stop it first`, 3);
}

/**
 * Converts a KernelError into a ServiceError, because a missing kernel feature or permission is not a bug of the
 * service.
 */
export function explainKernelError(error: unknown): unknown {
  return error instanceof KernelError ? new ServiceError(error.message) : error;
}
