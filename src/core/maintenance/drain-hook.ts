/** Decides when a draining host runs its hook, in pairs and in clusters (SPEC V32). */
import type { ClientEvidence } from "../api/maintenance.ts";
import { isFailing, pendingMaxMs } from "../clients/judgement.ts";

/** Neighbours act on an announcement within this time, so a client that connects again reaches the target. */
const settleMs = 1_000;

/**
 * Whether the targets serve new clients, as far as the drain can tell. The hook sends the old clients there. A host with only
 * keep-alive clients may get no new one before that, so the absence of clients does not delay it.
 * @param sinceMoveMs since the last address has left the host, and the operator's checks have passed
 */
export function isHookDue(clients: readonly Pick<ClientEvidence, "outcome">[], sinceMoveMs: number): boolean {
  if (clients.some(({ outcome }) => outcome === "pending" || isFailing(outcome))) return false;
  // An agent that has just restarted may yet report.
  return sinceMoveMs >= (clients.some(({ outcome }) => outcome === "unknown") ? pendingMaxMs : settleMs);
}

/** A host's floating addresses, or its addresses of a cluster. The same servers may have clients of both. */
export interface Side {
  /** The id of the drain, once {@link isHookDue} holds for it. */
  readonly order: string | undefined;
  readonly holdsAddress: boolean;
  /** Of addresses that have left the host. */
  readonly hasConnections: boolean;
  /** Some of those are UDP flows, or the host has not counted them yet. */
  readonly mayHaveUdpFlows: boolean;
}

/** Returns the orders for which the agent starts the command now, or none. `followed`: those of its last run. */
export function ordersToFollow(
  sides: readonly Side[],
  followed: readonly string[],
  afterUdpFlows: boolean = false,
): string[] {
  if (afterUdpFlows && sides.some(({ mayHaveUdpFlows }) => mayHaveUdpFlows)) return [];
  const orders = sides.flatMap(({ order }) => order ?? []);
  const isReady = sides.every((side) => !side.holdsAddress && (side.order !== undefined || !side.hasConnections));
  const isNeeded = sides.some(({ hasConnections }) => hasConnections);
  return isReady && isNeeded && !orders.some((order) => followed.includes(order)) ? orders : [];
}
