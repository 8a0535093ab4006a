/**
 * Checks whether the agents have republished an address's flows by its new bucket layout, and up to which positions.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import { type Layout, shardsOf } from "../../core/flow/layout.ts";
import type { ShardPosition } from "../../core/node/state.ts";
import { type AddressRemaps, instancesOf } from "../../core/remap/address-remaps.ts";
import { hasEnded } from "../../core/remap/phase.ts";
import { hasPart, layoutBarrierId } from "../../core/remap/projection.ts";
import type { ClusterState } from "../state/cluster-state.ts";

/**
 * Positions that the trackers must apply: for each shard, the last one that an agent reported. Undefined while an agent
 * that serves the address has not republished its flows, or may not know the layout yet.
 */
export function republishedPositions(
  cluster: ClusterState,
  address: IpAddress,
  layout: Layout,
  shards: number,
): readonly ShardPosition[] | undefined {
  const addressRemaps = cluster.addressRemaps(address);
  // An address that is no longer mapped has no flows.
  if (addressRemaps === undefined) return [];
  if (addressRemaps.layout?.generation !== layout.generation) return undefined;
  const id = layoutBarrierId(address, layout.generation);
  const leaving = namedByOpenRemaps(addressRemaps);
  const wanted = shardsOf(address, layout, shards);
  const last = new Map<number, bigint>();
  for (const name of instancesOf(addressRemaps)) {
    const node = cluster.nodes.get(name);
    const facts = cluster.world.agents.get(name);
    if (!hasPart(name, addressRemaps)) {
      // The agent is to give up the address, and has not reported to this leader that it has.
      if (facts?.applied?.addresses.some((held) => held.address === address)) return undefined;
      if (leaving.has(name) && node?.current === false) return undefined;
      continue;
    }
    const barrier = facts?.status.barriers.find((report) => report.id === id);
    // An agent that is offline may have restarted with the previous layout and published nothing since.
    if (barrier === undefined || node?.connected !== true || !node.current) return undefined;
    // An agent of a version without buckets publishes in one shard, whatever the layout.
    if (!wanted.every((shard) => barrier.positions.some((position) => position.shard === shard))) return undefined;
    for (const { shard, sequence } of barrier.positions)
      if (sequence > (last.get(shard) ?? 0n)) last.set(shard, sequence);
  }
  return [...last].map(([shard, sequence]) => ({ shard, sequence }));
}

/**
 * Sources and owners in remaps that have not ended. A remap ends only when its source has given up the address or
 * counts as lost.
 */
function namedByOpenRemaps({ flipped }: AddressRemaps): ReadonlySet<string> {
  const open = flipped.filter(({ record }) => !hasEnded(record));
  return new Set(open.flatMap(({ record: { source, owners } }) => [source, ...owners.map(({ owner }) => owner)]));
}
