/**
 * What an agent or a gateway checks before it changes a host: it has the required capabilities, and no other baton
 * process manages the host.
 */

import { ServiceError } from "../../runtime/service-error.ts";
import { type Capability, requireNetworkCapabilities } from "./capabilities.ts";
import { lockHost } from "./host-lock.ts";
import { KernelError } from "./kernel-error.ts";
import { Nftables } from "./nftables/nftables.ts";
import { isInUserNamespace, rewritingTrial } from "./user-namespace.ts";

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

/** Why this process may not write rules that rewrite packets, and what to do. Undefined if it may. */
export function rewritingObstacle(): string | undefined {
  if (!isInUserNamespace()) return undefined;
  using nftables = new Nftables();
  const outcome = nftables.run(rewritingTrial);
  return outcome.ok ? undefined : outcome.message.split("\n")[0];
}

/** @throws ServiceError */
export function requireRewriting(): void {
  const obstacle = rewritingObstacle();
  if (obstacle !== undefined) throw new ServiceError(obstacle);
}

/**
 * Converts a KernelError into a ServiceError, because a missing kernel feature or permission is not a bug of the
 * service.
 */
export function explainKernelError(error: unknown): unknown {
  return error instanceof KernelError ? new ServiceError(error.message) : error;
}
