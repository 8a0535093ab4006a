/** Writes and reads the tables with which the kernel gives way. src/host/dataplane/agent/claim-table.ts describes them. */
import { addressFamilies, familyOf, type IpAddress, ipAddressFromBytes } from "../../core/flow/address.ts";
import {
  claimTables,
  type HeldOnDevice,
  outrankedSet,
  renderClaimTable,
} from "../../host/dataplane/agent/claim-table.ts";
import { removeTable } from "../../host/dataplane/nft/table-update.ts";
import { NetlinkSocket, netlinkFamily } from "../../host/kernel/netlink/netlink.ts";
import { nftMessage } from "../../host/kernel/nftables/nft-message.ts";
import { dumpTable } from "../../host/kernel/nftables/nft-objects.ts";
import { Nftables } from "../../host/kernel/nftables/nftables.ts";
import { streamSetKeys } from "../../host/kernel/nftables/set-elements.ts";
import { TableWatch } from "../../host/kernel/nftables/table-watch.ts";

/** Replaces the tables, so the kernel answers for all its addresses again. Returns why the kernel has refused that. */
export function writeKernelClaims(
  held: readonly HeldOnDevice[],
  departedClaimants: readonly number[],
): string | undefined {
  using netfilter = new NetlinkSocket(netlinkFamily.netfilter);
  const refusals = addressFamilies.flatMap((family) => {
    const table = claimTables[family];
    const own = held.filter(({ address }) => familyOf(address) === family);
    if (own.length === 0 && !exists(netfilter, table)) return [];
    const content = own.length === 0 ? "" : renderClaimTable(family, own, departedClaimants);
    using nftables = new Nftables();
    const outcome = TableWatch.own(() => nftables.run(removeTable(table) + content));
    return outcome.ok ? [] : outcome.message;
  });
  return refusals[0];
}

export function removeKernelClaims(): void {
  const refusal = writeKernelClaims([], []);
  if (refusal !== undefined) throw new Error(`nftables refused: ${refusal}`);
}

/** The addresses for which the kernel has given way. */
export function outrankedAddresses(): ReadonlySet<IpAddress> {
  using netfilter = new NetlinkSocket(netlinkFamily.netfilter);
  const tables = Object.values(claimTables).filter((table) => exists(netfilter, table));
  const keys = tables.flatMap((table) => [...streamSetKeys(netfilter, table, outrankedSet)]);
  return new Set(keys.map((key) => ipAddressFromBytes(key)));
}

function exists(netfilter: NetlinkSocket, table: string): boolean {
  return dumpTable(netfilter, nftMessage.getSet, table).length > 0;
}
