/** How a command reaches the cluster's NATS streams. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { ownIdentity } from "../../src/cluster/authority/own-identity.ts";
import { BatonEvents } from "../../src/sdk/events/subscription.ts";
import type { CommonOptions, Shell } from "./shell.ts";

export interface NatsOptions extends CommonOptions {
  readonly nats?: string;
}

/**
 * Undefined if no server is known. Root on a control host needs no identity of its own, and reads NATS as the host's
 * coordinator does. `endpoints`: the coordinators that the command uses.
 */
export async function eventsConnector(
  { env }: Shell,
  options: NatsOptions,
  endpoints: readonly string[],
  name: string,
): Promise<(() => Promise<BatonEvents>) | undefined> {
  const named = options.nats || env["BATON_NATS_SERVERS"] || undefined;
  const own = await ownCoordinator(env["BATON_DIRECTORY"], endpoints);
  const hostIdentity = own?.identity;
  const person = ownIdentity()?.file;
  const isRemote = endpoints.some((endpoint) => !endpoint.startsWith("unix:"));
  const identity = isRemote ? (person ?? hostIdentity) : (hostIdentity ?? (named && person));
  const servers = named ?? own?.servers;
  if (identity === undefined && servers === undefined) return undefined;
  return () => BatonEvents.connect(servers ?? [], { identity, name });
}

/** Undefined unless one of the endpoints is this host's coordinator. The parser of its configuration is slow to load. */
async function ownCoordinator(directory: string | undefined, endpoints: readonly string[]) {
  if (!endpoints.some((endpoint) => endpoint.startsWith("unix:"))) return undefined;
  const [{ hostSettings }, { hostFiles }] = await Promise.all([
    import("./host-settings.ts"),
    import("./setup/host-files.ts"),
  ]);
  const { state, run } = hostFiles(directory);
  if (!endpoints.includes(`unix:${join(run, "coordinator.sock")}`)) return undefined;
  const { coordinator } = hostSettings(directory);
  const ofHost = join(state, "identity", "coordinator.json");
  return {
    identity: existsSync(ofHost) ? ofHost : coordinator?.identity || undefined,
    servers: coordinator?.nats?.servers,
  };
}
