/** Address mappings from the coordinator's configuration. Each is added once, when its instance is first known. */
import type { AddressRequest } from "../../core/api/requests.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import type { InventoryRequests } from "./inventory-requests.ts";

export type FirstAddress = AddressRequest;

/** Skips every address that is mapped or was ever removed, so that operators' changes are kept. */
export async function addFirstAddresses(
  wanted: readonly FirstAddress[],
  cluster: ClusterState,
  requests: InventoryRequests,
): Promise<void> {
  for (const request of wanted) {
    const { addresses, removedGenerations, nodes } = cluster.inventory;
    if (addresses.has(request.address) || removedGenerations.has(request.address)) continue;
    if (nodes.get(request.instance)?.kind !== "agent") continue;
    await requests.addAddress(request, "configuration");
  }
}
