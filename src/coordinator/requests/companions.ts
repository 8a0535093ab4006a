/** Extends requests for remaps to the other addresses of their groups. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Inventory } from "../../core/inventory/inventory.ts";
import { companionsOf } from "../../core/inventory/settings.ts";
import { placementOf } from "../../core/remap/address-remaps.ts";
import type { RemapRequest } from "../../core/remap/plan.ts";
import type { NewRemap } from "../reconciler.ts";
import type { ClusterState } from "../state/cluster-state.ts";

/** Leaves out addresses that the target has. Single ports move alone, and so does an address that somebody else has moved. */
export function companionRequests(requests: readonly RemapRequest[], cluster: ClusterState): RemapRequest[] {
  const named = new Set(requests.map(({ address }) => address));
  const holderOf = (address: IpAddress): string | undefined => {
    const remaps = cluster.addressRemaps(address);
    return remaps && placementOf(remaps).instance;
  };
  return requests.flatMap(({ failover, ...request }) => {
    if (request.policy.ports !== undefined || request.adopted !== undefined) return [];
    const others = companionsOf(cluster.inventory, request.address).filter((address) => !named.has(address));
    for (const address of others) named.add(address);
    return others
      .filter((address) => holderOf(address) !== request.target)
      .map((address) => ({
        ...request,
        address,
        idempotencyKey: `${request.idempotencyKey}.${address}`,
        ...(failover && {
          failover: holderOf(address) === holderOf(request.address) ? failover : { reason: failover.reason },
        }),
      }));
  });
}

/** Tells each remap the others of its group. */
export function withCompanions(remaps: readonly NewRemap[], { settings }: Inventory): readonly NewRemap[] {
  const groupOf = ({ record }: NewRemap) => (record.policy.ports ? undefined : settings.get(record.address)?.group);
  const groups = Map.groupBy(remaps, groupOf);
  groups.delete(undefined);
  return remaps.map((remap) => {
    const others = groups.get(groupOf(remap))?.filter((other) => other !== remap) ?? [];
    const companions = others.map(({ record }) => record.id);
    return companions.length === 0 ? remap : { ...remap, record: { ...remap.record, companions } };
  });
}
