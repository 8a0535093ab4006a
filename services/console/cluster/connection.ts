/** The console's clients of one cluster. All of them use the identity of this process. */

import { AuthorityClient, type Credentials } from "../../../src/cluster/rpc/client/authority-client.ts";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { type AddressConnections, connectionsOf } from "../../../src/core/api/cluster-change.ts";
import type { RemapPolicy } from "../../../src/core/api/policy.ts";
import type { Clock } from "../../../src/runtime/clock.ts";
import type { BatonEvents } from "../../../src/sdk/events/subscription.ts";
import type { Fault, Owners } from "../model/tables.ts";

export interface Connection {
  readonly client: BatonClient;
  readonly clock: Clock;
  endpoints(): readonly string[];
  /** Absent: no NATS server is known. */
  readonly connectEvents: (() => Promise<BatonEvents>) | undefined;
  /** Reads options of `baton remap`, such as `["--linger", "5s"]`. Throws if one is wrong. */
  parsePolicy(options: readonly string[]): Partial<RemapPolicy>;
  /** Converts an exception into the message that the page shows. */
  faultOf(error: unknown): Fault;
}

/** A leader that does not answer within this time counts as lost. */
export const linkTimeoutMs = 3_000;
/** A new leader lists its nodes only when they have had ten seconds to connect. */
export const readTimeoutMs = 20_000;

/** Fails in a cluster without certificates. */
export async function readCredentials({ endpoints, clock }: Connection, signal: AbortSignal): Promise<Credentials> {
  using authority = new AuthorityClient({ endpoints: endpoints(), signal: clock.timeout(readTimeoutMs, signal) });
  return await authority.credentials();
}

/** Open connections by address, of one address or of all. */
export async function countOwners(
  client: BatonClient,
  address: string | undefined,
  signal: AbortSignal,
): Promise<{ readonly byAddress: ReadonlyMap<string, Owners>; readonly complete: boolean }> {
  const { counts, complete } = await client.countFlows(address, { signal, timeoutMs: readTimeoutMs });
  return { byAddress: new Map(connectionsOf(counts).map((row) => [row.address, ownersOf(row)])), complete };
}

export function ownersOf({ owners }: AddressConnections): Owners {
  return Object.fromEntries(owners.map(({ owner, flows }) => [owner, flows]));
}
