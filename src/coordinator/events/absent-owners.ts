/** Finds the instances that can't publish their connection events, and judges whether their connections are lost. */
import type { Owner } from "../../cluster/rpc/client/unclosed-connections.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { isSourceLost } from "../../core/remap/phase.ts";
import { hasPart } from "../../core/remap/projection.ts";
import type { AgentFacts } from "../../core/remap/world.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { addressesOf } from "../state/host-index.ts";

export interface AbsentOwner extends Owner {
  /**
   * - `absent`: its kernel may still serve the connections
   * - `moving`: a remap moves the address away, and at its end the trackers forget them
   * - `silent`: no peer of the floating address gets an answer from its kernel
   * - `lost`: the cluster has given them up
   */
  readonly standing: "absent" | "moving" | "silent" | "lost";
}

export const ownerText = ({ instance, address }: Owner): string => `${instance} ${address}`;

/** `known`: the owners of the last call. Those that have lost their address or were removed since then are `lost`. */
export function absentOwners(cluster: ClusterState, known: Iterable<Owner>): ReadonlyMap<string, AbsentOwner> {
  const { agents } = cluster.world;
  const owners = new Map<string, AbsentOwner>();
  const note = (instance: string, address: IpAddress, standing: AbsentOwner["standing"]): void => {
    if (!agents.get(instance)?.connected) owners.set(ownerText({ instance, address }), { instance, address, standing });
  };
  const absent = [...agents.values()].filter(({ connected }) => !connected);
  for (const { instance, address } of known) note(instance, address, "lost");
  // An earlier leader may have ended before it published these.
  for (const { record } of absent.length === 0 ? [] : cluster.remaps.values())
    if (isSourceLost(record)) note(record.source, record.address, "lost");
  for (const agent of absent) {
    for (const [address, standing] of mappedAt(cluster, agent.name)) note(agent.name, address, standing);
    for (const address of cluster.floating.addressesOf(agent.name))
      note(agent.name, address, isSilent(agent, address, agents.values()) ? "silent" : "absent");
  }
  return owners;
}

function* mappedAt(cluster: ClusterState, instance: string): Generator<[IpAddress, AbsentOwner["standing"]]> {
  for (const address of cluster.addressesAt(instance)) {
    const remaps = cluster.addressRemaps(address);
    if (remaps === undefined || !hasPart(instance, remaps)) continue;
    yield [address, remaps.flipped.some(({ record }) => record.source === instance) ? "moving" : "absent"];
  }
}

function isSilent({ hello }: AgentFacts, address: IpAddress, agents: Iterable<AgentFacts>): boolean {
  const own = addressesOf(hello);
  const includesIt = (peers: readonly IpAddress[] = []): boolean => peers.some((peer) => own.includes(peer));
  const witnesses = [...agents]
    .flatMap(({ connected, status }) => (connected ? (status.floating ?? []) : []))
    .filter((report) => report.address === address && includesIt(report.peers));
  return witnesses.length > 0 && witnesses.every(({ silentPeers }) => includesIt(silentPeers));
}
