/** How a command reaches the cluster's NATS streams. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { ownIdentity } from "../../src/cluster/authority/own-identity.ts";
import { BatonEvents } from "../../src/sdk/events/subscription.ts";
import { hostSettings } from "./host-settings.ts";
import { hostFiles } from "./setup/host-files.ts";
import type { CommonOptions, Shell } from "./shell.ts";

export interface NatsOptions extends CommonOptions {
  readonly nats?: string;
}

/**
 * Undefined if no server is known. Root on a control host needs no identity of its own, and reads NATS as the host's
 * coordinator does. `endpoints`: the coordinators that the command uses.
 */
export function eventsConnector(
  { env }: Shell,
  options: NatsOptions,
  endpoints: readonly string[],
  name: string,
): (() => Promise<BatonEvents>) | undefined {
  const named = options.nats || env["BATON_NATS_SERVERS"] || undefined;
  const { state, run } = hostFiles(env["BATON_DIRECTORY"]);
  const ofHost = join(state, "identity", "coordinator.json");
  const isOwnHost = endpoints.includes(`unix:${join(run, "coordinator.sock")}`);
  const own = isOwnHost ? hostSettings(env["BATON_DIRECTORY"]).coordinator : undefined;
  const hostIdentity = isOwnHost && existsSync(ofHost) ? ofHost : own?.identity || undefined;
  const person = ownIdentity()?.file;
  const isRemote = endpoints.some((endpoint) => !endpoint.startsWith("unix:"));
  const identity = isRemote ? (person ?? hostIdentity) : (hostIdentity ?? (named && person));
  const servers = named ?? own?.nats?.servers;
  if (identity === undefined && servers === undefined) return undefined;
  return () => BatonEvents.connect(servers ?? [], { identity, name });
}
