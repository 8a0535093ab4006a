/** Views for operators: members as known from gossip and node streams, and shards as reported by the trackers. */

import { addressOf, loadFieldsOf } from "../../cluster/membership/events.ts";
import type { ClusterMember } from "../../cluster/membership/membership.ts";
import type { AddressShardsView, MemberView, ShardView } from "../../core/api/views.ts";
import { shardsOf as addressShards } from "../../core/flow/layout.ts";
import type { Assignment } from "../../core/placement/assignment.ts";
import type { PeerReplica, PeerReport } from "../../core/placement/peers.ts";
import type { Leader } from "../leader.ts";
import { drainedInstances, instancesOfTrackers } from "../shards/hosts.ts";

/**
 * Trackers, coordinators and agents that may host a tracker are known from gossip. Other agents and gateways are known
 * from their streams to the leader.
 */
export function membersOf(
  gossiping: readonly ClusterMember[],
  leader: Leader,
  assignment: Assignment | undefined,
  revoked?: ReadonlySet<string>,
): readonly MemberView[] {
  const { nodes } = leader.cluster;
  // An agent that no longer hosts a tracker has left the gossip, which remembers it for a day, but it is still
  // connected.
  const isPlain = ({ name, state }: ClusterMember): boolean =>
    (state === "left" || state === "dead") && nodes.get(name)?.connected === true;
  const shown = gossiping.filter((member) => !isPlain(member));
  const agents = [...leader.cluster.inventory.nodes.values()].filter(({ kind }) => kind === "agent");
  const present = gossiping.filter(({ name }) => !revoked?.has(name));
  const instances = instancesOfTrackers(present, agents);
  const draining = instancesOfTrackers(present, drainedInstances(leader.cluster));
  const members = shown.map((member) => {
    const { name, roles } = member;
    const hosting = draining.has(name) ? "draining" : member.hosting;
    const instance = draining.get(name) ?? instances.get(name);
    // The gossip still has the last word of a retired host.
    const isRetired = revoked?.has(name) === true && !nodes.has(name);
    const state = isRetired ? "left" : member.state;
    const hosts = roles.includes("tracker") && { ...(!isRetired && { hosting }), ...heldBy(name, assignment) };
    return {
      name,
      roles,
      address: addressOf(member),
      state,
      ...loadFieldsOf(member),
      ...hosts,
      ...(instance && { instance }),
    };
  });
  const gossips = new Set(shown.filter(({ roles }) => roles.includes("agent")).map(({ name }) => name));
  const plain = [...nodes.values()].filter(({ name }) => !gossips.has(name));
  const connected = plain.map(({ name, kind, connected: isConnected }) => ({
    name,
    roles: [kind],
    address: "",
    state: isConnected ? ("alive" as const) : ("dead" as const),
    ...loadFieldsOf({}),
  }));
  return [...members.toSorted((a, b) => (a.name < b.name ? -1 : 1)), ...connected];
}

function heldBy(name: string, assignment: Assignment | undefined): Pick<MemberView, "shards" | "lastMove"> {
  const holders = assignment?.holders ?? [];
  const primaries = holders.filter(({ primary }) => primary.name === name).length;
  const standbys = holders.filter(({ standby }) => standby?.name === name).length;
  const lastMove = assignment?.lastMoves?.get(name);
  return { shards: { primaries, standbys }, ...(lastMove && { lastMove }) };
}

/** `stored`: number of messages in the stream, by shard. It replaces the lag if the primary does not report one. */
export function shardsOf(
  assignment: Assignment,
  reports: readonly PeerReport[],
  stored: ReadonlyMap<number, number>,
): readonly ShardView[] {
  const byName = new Map(reports.map((report) => [report.name, report]));
  return assignment.holders.map(({ primary, standby, pinned = false }, shard) => {
    const report = byName.get(primary.name);
    const own = report?.replicas.get(shard);
    const answering = answeringCopy(shard, [primary.name, standby?.name], reports);
    return {
      shard,
      primary: primary.name,
      ...(standby && { standby: standby.name }),
      epoch: assignment.epoch,
      lag: (own?.phase === "joining" ? undefined : own?.lag) ?? stored.get(shard) ?? 0,
      flows: answering?.flows ?? 0,
      complete: answering?.complete ?? false,
      state: own?.phase ?? (report === undefined ? "away" : "joining"),
      pinned,
    };
  });
}

/** Addresses that have more than one bucket, or whose flows are still moving. */
export function bucketsOf({ layouts, holders }: Assignment): readonly AddressShardsView[] {
  return [...(layouts ?? [])]
    .filter(([, { buckets, before }]) => buckets > 1 || before !== undefined)
    .map(([address, layout]) => ({ address, layout, shards: addressShards(address, layout, holders.length) }));
}

/** The copy that answers for the shard: the primary's or the standby's if it has caught up, else another one. */
function answeringCopy(
  shard: number,
  first: readonly (string | undefined)[],
  reports: readonly PeerReport[],
): PeerReplica | undefined {
  const copies = reports.flatMap(({ name, replicas }) => {
    const replica = replicas.get(shard);
    return replica === undefined || replica.phase === "gone" || replica.phase === "joining" ? [] : [{ name, replica }];
  });
  const rank = ({ name, replica }: (typeof copies)[number]): number => {
    const place = first.indexOf(name);
    return (replica.phase === "tailing" ? first.length + 1 : 0) + (place < 0 ? first.length : place);
  };
  return copies.sort((a, b) => rank(a) - rank(b))[0]?.replica;
}
