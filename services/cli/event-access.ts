/** How a command reaches the cluster's NATS streams. */

import { ownIdentity } from "../../src/cluster/authority/own-identity.ts";
import { findNats } from "../../src/runtime/discovery.ts";
import { BatonEvents } from "../../src/sdk/events/subscription.ts";
import type { CommonOptions, Shell } from "./shell.ts";

export interface NatsOptions extends CommonOptions {
  readonly nats?: string;
}

/** Undefined if no server is known. `endpoints`: the coordinators that the command uses. */
export async function eventsConnector(
  { env }: Shell,
  options: NatsOptions,
  endpoints: readonly string[],
  name: string,
): Promise<(() => Promise<BatonEvents>) | undefined> {
  const route = await findNats(env, { endpoints, person: ownIdentity()?.file, servers: options.nats });
  return route && (() => BatonEvents.connect(route.servers, { identity: route.identity, name }));
}
