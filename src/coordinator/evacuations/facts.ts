/** Presents the leader's state to the pure code of evacuations. */

import type { Evacuation } from "../../core/api/evacuation.ts";
import { defaultPolicy, type RemapPolicy } from "../../core/api/policy.ts";
import type { Remap } from "../../core/api/remap.ts";
import { usesOf } from "../../core/api/use.ts";
import type { PlanFacts } from "../../core/evacuation/plan.ts";
import type { ProgressFacts } from "../../core/evacuation/progress.ts";
import { type IpAddress, sortedIpAddresses } from "../../core/flow/address.ts";
import { type PortRange, portsOutside } from "../../core/flow/port-range.ts";
import { choosePrivate } from "../../core/inventory/inventory.ts";
import { reachShortfall } from "../../core/reach/moves.ts";
import { holderOf } from "../../core/remap/address-remaps.ts";
import { freeLinks } from "../../core/remap/channel.ts";
import { withOwnChecks } from "../../core/remap/checks.ts";
import { hasEnded } from "../../core/remap/phase.ts";
import type { RemapState } from "../../core/remap/record.ts";
import { networkShortfall } from "../../core/remap/segment-proof.ts";
import { portsServedByHolder } from "../../core/remap/serving.ts";
import { remapOf } from "../../core/remap/view.ts";
import { destinationOf, expectedShortfall } from "../../core/serving/judge.ts";
import type { InventoryRequests } from "../requests/inventory-requests.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { type FailedTarget, portsOf } from "./target-tests.ts";

export interface FactSources {
  readonly cluster: ClusterState;
  readonly inventory: InventoryRequests;
}

export function planFacts(
  { cluster, inventory }: FactSources,
  source: string,
  evacuations: readonly Evacuation[],
  policy: RemapPolicy = defaultPolicy,
  ignorePorts: readonly PortRange[] = [],
  failed: readonly FailedTarget[] = [],
): PlanFacts {
  const own = new Set([...cluster.heldBy(source), ...cluster.reservedAt(source).map(({ address }) => address)]);
  const movedAway = [...cluster.remaps.values()].filter(
    ({ record }) => record.phase.kind === "completed" && record.source !== record.target,
  );
  return {
    instances: inventory.instances().items,
    addresses: sortedIpAddresses(own).flatMap((address) => inventory.address(address) ?? []),
    open: cluster.openRemaps().map(remapOf),
    left: new Set(movedAway.map(({ record }) => record.source)),
    evacuations,
    reservedAt: (instance) => cluster.reservedAt(instance),
    isOnHost: (address) => cluster.inventory.addresses.get(address)?.edge?.onHost === true,
    shortfallAt: shortfallsOf(cluster, source, policy, ignorePorts, failed),
  };
}

function shortfallsOf(
  cluster: ClusterState,
  source: string,
  policy: RemapPolicy,
  ignorePorts: readonly PortRange[],
  failed: readonly FailedTarget[],
): (instance: string, address: IpAddress) => number {
  const { world, inventory } = cluster;
  const held = new Map(
    cluster.heldBy(source).map((address) => {
      const remaps = cluster.addressRemaps(address);
      return [address, remaps && { remaps, ports: portsOutside(ignorePorts, portsServedByHolder(remaps, world)) }];
    }),
  );
  return (instance, address) => {
    const { remaps, ports = [] } = held.get(address) ?? {};
    const node = inventory.nodes.get(instance);
    if (remaps === undefined || node === undefined) return 0;
    const isOnLan = remaps.base.edge?.name === "lan";
    const ofNetwork =
      (isOnLan ? networkShortfall(address, instance, holderOf(remaps).instance, world) : 0) +
      reachShortfall(world.reach, instance, address);
    if (ports.length === 0) return ofNetwork;
    const own = choosePrivate(node, address, remaps.base.edge?.onHost === true ? [] : cluster.reservedAt(instance));
    if (!own.ok) return ofNetwork;
    const { checks = [] } = withOwnChecks(policy, address, inventory);
    const destination = destinationOf(address, own.value, remaps.base.edge);
    return ofNetwork + expectedShortfall(portsOf(cluster, instance, failed), destination, own.value, { ports, checks });
  };
}

export function progressFacts({ cluster, inventory }: FactSources): ProgressFacts {
  const viewOf = (state: RemapState | undefined): Remap | undefined => state && remapOf(state);
  return {
    remap: (id) => viewOf(cluster.remaps.get(id)),
    phaseOf: (id) => cluster.remaps.get(id)?.record.phase.kind,
    hasRulesPerAddress: (instance) =>
      cluster.world.agents.get(instance)?.hello?.features?.includes("elements") !== true,
    freeLinkCount: () => freeLinks(Number.POSITIVE_INFINITY, cluster.usedLinks, []).length,
    remapByKey: (key) => viewOf(cluster.remapByKey(key)),
    address: (address) => inventory.address(address),
    usesOf: (instance) =>
      usesOf(instance, {
        addresses: [...cluster.addressesAt(instance), ...cluster.takers.keys()].flatMap(
          (address) => inventory.address(address) ?? [],
        ),
        remaps: cluster.openRemapsAt(instance).map(remapOf),
        floating: cluster.floating.views(instance),
      }),
    openRemapsOf: (address) =>
      cluster
        .rememberedOf(address)
        .filter(({ record }) => !hasEnded(record))
        .map(remapOf),
  };
}

const warningsMax = 20;

export function warningsOf(evacuation: Evacuation, { cluster }: FactSources): Pick<Evacuation, "warnings"> {
  const all = evacuation.moves.flatMap(({ remap }) => {
    const state = remap === undefined ? undefined : cluster.remaps.get(remap);
    return state?.live.warnings ?? state?.record.warnings ?? [];
  });
  return all.length === 0 ? {} : { warnings: [...new Set(all)].slice(0, warningsMax) };
}
