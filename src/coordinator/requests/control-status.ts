/** Gathers what this coordinator sees of the control plane. It needs neither a leader nor NATS. */

import { X509Certificate } from "node:crypto";
import { ownIdentity } from "../../cluster/authority/own-identity.ts";
import { parseAuthorities } from "../../cluster/authority/trusted-authorities.ts";
import { authorityLifetimeMs } from "../../cluster/authority/validity.ts";
import type { NatsBus } from "../../cluster/bus/nats.ts";
import { surveyServers, surveyStreams } from "../../cluster/bus/nats-survey.ts";
import type { ClusterMember, Membership } from "../../cluster/membership/membership.ts";
import { checkHealth } from "../../cluster/rpc/client/health-client.ts";
import { askBrokenPaths } from "../../cluster/rpc/client/status-client.ts";
import { knownEndpoints } from "../../cluster/rpc/known-endpoints.ts";
import type { ClockReadings } from "../../cluster/rpc/server/clock-readings.ts";
import type { BrokenPath } from "../../core/api/reach.ts";
import {
  type ControlStatus,
  groupShards,
  type ServiceStatus,
  type ShardCopies,
  serviceRoleOf,
} from "../../core/api/status.ts";
import type { Assignment } from "../../core/placement/assignment.ts";
import type { EpochHistory } from "../../core/placement/epoch-log.ts";
import type { PeerReport } from "../../core/placement/peers.ts";
import { reachTable } from "../../core/reach/table.ts";
import type { Clock } from "../../runtime/clock.ts";
import { isLoopback, natsEndpoint, parseEndpoint } from "../../runtime/endpoint.ts";
import type { ClusterAuthority } from "../authority/cluster-authority.ts";
import type { CoordinatorConfig } from "../config.ts";
import type { ControlHosts } from "../control-hosts/control-hosts.ts";
import type { ControlHost } from "../control-hosts/plan.ts";
import type { Coordinator } from "../coordinator.ts";
import { hostPartOf, ipAddressOf } from "../shards/hosts.ts";
import type { ClusterCalls } from "./cluster-calls.ts";

export interface StatusSources {
  readonly coordinator: Coordinator;
  readonly membership: Membership;
  readonly epochs: EpochHistory;
  readonly bus: NatsBus;
  readonly config: Pick<CoordinatorConfig, "nats" | "store">;
  readonly calls: Pick<ClusterCalls, "reports">;
  readonly store: { readonly trouble: string | undefined };
  /** Reasons why this coordinator is not ready. */
  readonly ready: () => readonly string[];
  readonly authority: Pick<ClusterAuthority, "plans"> | undefined;
  readonly control: { readonly hosts: Pick<ControlHosts, "change"> } | undefined;
  readonly clocks: Pick<ClockReadings, "differences">;
  readonly clock: Clock;
}

/** The longest expected time between `baton init` and the start of its services. */
const setUpMs = 3_600_000;

/** How long other servers may take to answer. Without a leader some are probably dead, and an operator is waiting. */
function limitsOf({ coordinator, store }: StatusSources): { readonly serviceMs: number; readonly natsMs: number } {
  const hasLeader = store.trouble === undefined && (coordinator.leader ?? coordinator.otherLeader()) !== undefined;
  return hasLeader ? { serviceMs: 2_000, natsMs: 3_000 } : { serviceMs: 1_000, natsMs: 1_000 };
}

export async function controlStatus(sources: StatusSources, signal: AbortSignal): Promise<ControlStatus> {
  const { coordinator, membership, epochs, bus, clock } = sources;
  const identity = ownIdentity();
  const told = identity === undefined ? [] : knownEndpoints(identity).present("nats");
  const limits = limitsOf(sources);
  const natsSignal = clock.timeout(limits.natsMs, signal);
  const members = membership.members();
  const [gossiping, reports, servers, stored, brokenPaths] = await Promise.all([
    Promise.all(members.flatMap((member) => serviceOf(member, sources, signal) ?? [])),
    sources.calls.reports(signal, limits.serviceMs),
    surveyServers(bus, told.length > 0 ? told : sources.config.nats.servers.map(natsEndpoint), natsSignal),
    surveyStreams(bus, sources.config.store.replicas, natsSignal),
    leadersPaths(sources, signal),
  ]);
  const { self } = membership;
  const hosts = sources.authority?.plans.plan?.hosts ?? [];
  const heard = [...gossiping, ...withoutGossip(reports, gossiping)];
  const planned = (endpoint: string): string =>
    hosts.find(({ endpoints }) => endpoints.nats === endpoint)?.server ?? "";
  const other = coordinator.otherLeader();
  const leader = members.find(({ services }) => other !== undefined && services["grpc"] === other)?.name ?? other;
  // A loopback address means this coordinator's host.
  const placed = <T extends { readonly address: string }>(one: T): T =>
    isLoopback(one.address) ? { ...one, address: ipAddressOf(self) } : one;
  const authorityExpiresAtMs = identity === undefined ? 0 : authorityExpiry(identity.content.authority);
  // A new store with an old CA means that the cluster has lost its store.
  const hasOldAuthority =
    identity !== undefined && authorityExpiresAtMs - authorityLifetimeMs < clock.nowMs() - setUpMs;
  return {
    coordinator: self.name,
    leader: coordinator.leader === undefined ? (leader ?? "") : self.name,
    storeTrouble: sources.store.trouble ?? "",
    services: [...heard, ...unheard(hosts, heard)].map(placed),
    shards: shardCopies(epochs.current, reports),
    natsServers: servers.map((one) => placed({ ...one, name: one.name || planned(one.endpoint) })),
    ...stored,
    brokenPaths,
    ...(hasOldAuthority && { isNew: undefined }),
    controlChange: sources.control?.hosts.change,
    time: { nowMs: clock.nowMs(), differences: sources.clocks.differences() },
    lastAdoption: coordinator.lastAdoption,
    authorityExpiresAtMs,
  };
}

const pathsMax = 1_000;

export function knownPaths({ coordinator, membership }: StatusSources): readonly BrokenPath[] {
  return (coordinator.leader?.cluster.reach?.table ?? reachTable(membership.members())).paths.slice(0, pathsMax);
}

/** Only the leader has the reports of agents that are no members of the gossip. */
async function leadersPaths(sources: StatusSources, signal: AbortSignal): Promise<readonly BrokenPath[]> {
  const other = sources.coordinator.otherLeader();
  if (other === undefined || parseEndpoint(other) === undefined) return knownPaths(sources);
  return (await askBrokenPaths(other, { signal, deadlineMs: limitsOf(sources).serviceMs })) ?? knownPaths(sources);
}

/** During a rotation the newer authority counts. */
function authorityExpiry(text: string): number {
  return Math.max(0, ...parseAuthorities(text).trusted.map((pem) => Date.parse(new X509Certificate(pem).validTo)));
}

/** A coordinator that has started since a control host died knows that host only from the plan. */
function unheard(hosts: readonly ControlHost[], gossiping: readonly ServiceStatus[]): ServiceStatus[] {
  return hosts
    .flatMap(({ coordinator, tracker, address }) => [
      { name: coordinator, role: "coordinator" as const, address },
      ...(tracker === undefined ? [] : [{ name: tracker, role: "tracker" as const, address }]),
    ])
    .filter(({ name }) => !gossiping.some((one) => one.name === name))
    .map((service) => ({ ...service, state: "dead", version: "" }));
}

function serviceOf(
  member: ClusterMember,
  sources: StatusSources,
  signal: AbortSignal,
): Promise<ServiceStatus> | undefined {
  const { name, roles, version = "", trouble } = member;
  const role = serviceRoleOf(roles);
  if (role === undefined) return undefined;
  return stateOf(member, sources, signal).then((state) => ({
    name,
    role,
    address: ipAddressOf(member),
    state,
    version,
    trouble,
  }));
}

/** The gossip can't say whether a coordinator could lead. */
async function stateOf(
  member: ClusterMember,
  sources: StatusSources,
  signal: AbortSignal,
): Promise<ServiceStatus["state"]> {
  const { name, roles, state, services } = member;
  if (state === "dead" || state === "left") return state;
  if (!roles.includes("coordinator")) return "ready";
  if (name === sources.membership.self.name) return sources.ready().length === 0 ? "ready" : "not-ready";
  const endpoint = services["grpc"] ?? "";
  if (parseEndpoint(endpoint) === undefined) return "not-ready";
  const health = await checkHealth(endpoint, { signal, deadlineMs: limitsOf(sources).serviceMs });
  if (!health.ok) return "dead";
  return health.serving ? "ready" : "not-ready";
}

/** Trackers that answer although they are no members of the gossip. */
function withoutGossip(reports: readonly PeerReport[], gossiping: readonly ServiceStatus[]): ServiceStatus[] {
  const known = new Set(gossiping.filter(({ role }) => role !== "coordinator").map(({ name }) => name));
  return reports
    .filter(({ name }) => !known.has(name))
    .map(({ name, endpoint }) => ({
      name,
      role: "tracker",
      address: hostPartOf(endpoint),
      state: "ready",
      version: "",
    }));
}

function shardCopies(assignment: Assignment | undefined, reports: readonly PeerReport[]): readonly ShardCopies[] {
  const serving = new Map<number, string[]>();
  for (const { name, replicas } of reports)
    for (const [shard, { phase }] of replicas)
      if (phase === "serving" || phase === "leaving") serving.set(shard, [...(serving.get(shard) ?? []), name]);
  return groupShards(
    (assignment?.holders ?? []).map(({ primary, standby }, shard) => ({
      assigned: standby === undefined ? [primary.name] : [primary.name, standby.name],
      serving: serving.get(shard) ?? [],
    })),
  );
}
