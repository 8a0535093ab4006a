/** Which members share a host, and which instance shares its host with a standalone tracker. */
import type { ClusterMember } from "../../cluster/membership/membership.ts";
import { hostNameOf } from "../../core/api/control-host.ts";
import { isLoopback, parseEndpoint } from "../../runtime/endpoint.ts";
import type { ClusterState } from "../state/cluster-state.ts";

export interface InstanceHost {
  readonly name: string;
  readonly privateAddresses: readonly string[];
}

/**
 * False while a coordinator of version 0.6.0 or earlier runs. It knows nothing of hosts, drains and broken paths, and would
 * keep undoing the moves that follow from them.
 */
export function placesByHost(members: readonly ClusterMember[]): boolean {
  return !members.some((one) => one.roles.includes("coordinator") && isLiving(one) && one.featureLevel === undefined);
}

/**
 * Returns the name of each member's host. Members share a host if they have the same IP address, or the names that
 * `baton join` gives to the services of one host.
 */
export function hostsOf(members: readonly ClusterMember[]): ReadonlyMap<string, string> {
  const byAddress = new Map<string, string>();
  // A dead member's address may belong to another host by now.
  for (const member of members.filter(isLiving)) {
    const [address, host] = [ipAddressOf(member), hostNameOf(member.name)];
    if (host <= (byAddress.get(address) ?? host)) byAddress.set(address, host);
  }
  return new Map(members.map((one) => [one.name, byAddress.get(ipAddressOf(one)) ?? hostNameOf(one.name)]));
}

/** By standalone tracker, the one of these instances whose drain also empties that tracker. */
export function instancesOfTrackers(
  members: readonly ClusterMember[],
  instances: Iterable<InstanceHost>,
): ReadonlyMap<string, string> {
  const standalone = members.filter(({ roles }) => roles.includes("tracker") && !roles.includes("agent"));
  const found = new Map<string, string>();
  if (!placesByHost(members)) return found;
  const places = standalone.map((one) => ({
    tracker: one.name,
    host: hostNameOf(one.name),
    address: ipAddressOf(one),
  }));
  for (const { name, privateAddresses } of instances)
    for (const { tracker, host, address } of places)
      if (host === name || privateAddresses.includes(address)) found.set(tracker, name);
  return found;
}

export function drainedInstances(cluster: ClusterState | undefined): readonly InstanceHost[] {
  if (cluster === undefined) return [];
  const { nodes, cordoned } = cluster.inventory;
  return [...cluster.drains].flatMap(([name, { isDrain }]) => (isDrain && cordoned.has(name) && nodes.get(name)) || []);
}

/** The address of the member's gossip. If that is a loopback address, the one of its gRPC server. */
export function ipAddressOf({ gossip, services }: ClusterMember): string {
  const first = hostPartOf(gossip);
  const second = hostPartOf(services["grpc"] ?? "");
  return isLoopback(first) && second !== "" ? second : first;
}

export function hostPartOf(text: string): string {
  const endpoint = parseEndpoint(text);
  return endpoint?.kind === "tcp" ? endpoint.host : "";
}

export function isLiving({ state }: ClusterMember): boolean {
  return state === "alive" || state === "suspect";
}
