/** The coordinator's part in the control hosts: it answers requests about them, and manages the NATS server beside it. */

import { dirname, join } from "node:path";
import type { Identity } from "../../src/cluster/authority/identity.ts";
import type { NatsBus } from "../../src/cluster/bus/nats.ts";
import { streamsLackingCopies } from "../../src/cluster/bus/stream-copies.ts";
import type { Membership } from "../../src/cluster/membership/membership.ts";
import { ControlClient } from "../../src/cluster/rpc/client/control-client.ts";
import { hasCause } from "../../src/cluster/rpc/client/failover.ts";
import { accessBucketName } from "../../src/coordinator/authority/access-store.ts";
import type { ClusterAuthority } from "../../src/coordinator/authority/cluster-authority.ts";
import type { CoordinatorConfig } from "../../src/coordinator/config.ts";
import { ControlHosts } from "../../src/coordinator/control-hosts/control-hosts.ts";
import type { OwnServices } from "../../src/coordinator/control-hosts/first-host.ts";
import { keysFileBeside } from "../../src/coordinator/control-hosts/host-keys.ts";
import { ControlKeeper, type PeerAnswer } from "../../src/coordinator/control-hosts/keeper.ts";
import { LocalServer } from "../../src/coordinator/control-hosts/local-server.ts";
import { parsedOr, planSchema } from "../../src/coordinator/control-hosts/plan.ts";
import { SavedStore, savedStoreBeside } from "../../src/coordinator/control-hosts/saved-store.ts";
import { hostNameOf } from "../../src/core/api/control-host.ts";
import { accept, type Result } from "../../src/core/api/result.ts";
import { abortable } from "../../src/runtime/abortable.ts";
import { systemClock as clock } from "../../src/runtime/clock.ts";
import { parseEndpoint } from "../../src/runtime/endpoint.ts";
import { isUnderSystemd } from "../../src/runtime/lifetime.ts";
import type { Logger } from "../../src/runtime/log.ts";

export interface ControlParts {
  readonly config: CoordinatorConfig;
  readonly bus: NatsBus;
  readonly membership: Membership;
  readonly endpoint: string;
  /** Whether a coordinator leads, as far as this one knows. */
  readonly hasLeader: () => boolean;
  readonly audit: (action: string, entry: Readonly<Record<string, string>>) => void;
  readonly log: Logger;
}

export interface Control {
  readonly hosts: ControlHosts;
  /** Undefined: this host has no NATS server. */
  readonly keeper: ControlKeeper | undefined;
}

const storeTimeoutMs = 5_000;

export function openControl(parts: ControlParts, authority: ClusterAuthority, identity: Identity): Control {
  const { config, bus, audit } = parts;
  const keeper = keeperOf(parts, authority, identity);
  const hosts = new ControlHosts({
    plans: authority.plans,
    keeper,
    ownName: hostNameOf(config.name),
    createToken: (subject, lifetimeMs, by) => authority.createToken(subject, lifetimeMs, by),
    revoke: (nodes, by) => revokeAll(authority, nodes, by),
    streamsLackingCopies: async (signal) => {
      const stop = clock.timeout(storeTimeoutMs, signal);
      return await abortable(streamsLackingCopies(await bus.connection(stop)), stop);
    },
    audit,
  });
  return { hosts, keeper };
}

function keeperOf(parts: ControlParts, authority: ClusterAuthority, identity: Identity): ControlKeeper | undefined {
  const { config, bus, hasLeader, audit, log } = parts;
  if (config.authority?.natsUsersFile === undefined) return undefined;
  const { file, natsUsersFile, natsPidFile: pidFile } = config.authority;
  const isSupervised = isUnderSystemd();
  return new ControlKeeper({
    plans: authority.plans,
    keysFile: keysFileBeside(file),
    saved: new SavedStore(savedStoreBeside(file)),
    server: new LocalServer({
      file: join(dirname(natsUsersFile), "nats.conf"),
      usersFile: natsUsersFile,
      pidFile,
      stateDirectory: dirname(dirname(file)),
      isSupervised,
      clock,
      log,
    }),
    bucket: accessBucketName,
    ownServices: (signal) => ownServices(parts, identity, signal),
    askPeer: (host, signal) => askPeer(host.endpoints.coordinator, identity, signal),
    isInformed: () => bus.connected && hasLeader(),
    revoke: ({ coordinator, tracker }) =>
      revokeAll(authority, [coordinator, ...(tracker ? [tracker] : [])], config.name),
    ...{ identity, audit, clock, log },
  });
}

async function ownServices(parts: ControlParts, identity: Identity, signal: AbortSignal): Promise<OwnServices> {
  const { config, bus, membership, endpoint } = parts;
  const hostOf = (gossip: string): string => {
    const parsed = parseEndpoint(gossip);
    return parsed?.kind === "tcp" ? parsed.host : "";
  };
  const { gossip } = membership.self;
  const tracker = membership
    .members()
    .find((member) => member.roles.join() === "tracker" && hostOf(member.gossip) === hostOf(gossip));
  return {
    address: hostOf(gossip),
    coordinator: { name: config.name, endpoint, gossip },
    tracker: tracker && { name: tracker.name, endpoint: tracker.services["grpc"] ?? "", gossip: tracker.gossip },
    serverId: (await bus.connection(clock.timeout(storeTimeoutMs, signal)).catch(() => undefined))?.info?.server_id,
    plainAccepted: identity.trust.plainAccepted,
  };
}

export async function askPeer(endpoint: string, identity: Identity, signal: AbortSignal): Promise<PeerAnswer> {
  using client = new ControlClient({ endpoints: [endpoint], identity, signal });
  try {
    return parsedOr(planSchema, await client.plan());
  } catch (error) {
    return hasCause(error, "revoked") ? "revoked" : undefined;
  }
}

/** Returns how many of the nodes had a certificate or a token. */
async function revokeAll(authority: ClusterAuthority, nodes: readonly string[], by: string): Promise<Result<number>> {
  let count = 0;
  for (const name of nodes) {
    const revoked = await authority.revoke(name, "node", by);
    if (revoked.ok) count++;
    else if (revoked.error.code !== "UNKNOWN_MEMBER") return revoked;
  }
  return accept(count);
}
