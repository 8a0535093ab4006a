/** Keeps the filter of tunnels in the kernel. src/host/dataplane/nft/tunnel-filter.ts explains it. */
import { removeTable, renderUpdate } from "../../dataplane/nft/table-update.ts";
import {
  type FilteredTunnel,
  type TunnelUser,
  tunnelFilterChains,
  tunnelFilterTable,
} from "../../dataplane/nft/tunnel-filter.ts";
import { NetlinkSocket, netlinkFamily } from "../netlink/netlink.ts";
import { nftMessage } from "../nftables/nft-message.ts";
import { chainField, dumpTable, hasTable } from "../nftables/nft-objects.ts";
import { withNftables } from "../nftables/nftables.ts";
import { TableWatch } from "../nftables/table-watch.ts";
import { findDevice } from "./device.ts";
import { requirePeerMark } from "./peer-mark.ts";

export interface FilterSockets {
  readonly routes: NetlinkSocket;
  readonly netfilter: NetlinkSocket;
}

/**
 * Opens these tunnels to their peers, so call it when their other rules exist. It changes only what differs, and without
 * tunnels it removes everything. Returns whether it has changed the table.
 * @throws KernelError, or Error with nft's message
 */
export function keepTunnelFilter(
  { routes, netfilter }: FilterSockets,
  user: TunnelUser,
  tunnels: readonly FilteredTunnel[],
): boolean {
  const commands = tableChanges(netfilter, tunnelFilterTable(user), tunnels);
  if (commands !== undefined) withNftables((nftables) => TableWatch.own(() => nftables.apply(commands)));
  // A device of version 0.4.0 has no tc filter. It gets one after the table, and so loses no packet.
  for (const { device, outer } of tunnels) {
    const found = outer?.kind === "vxlan" ? findDevice(routes, device) : undefined;
    if (found?.kind === "vxlan") requirePeerMark(routes, found);
  }
  return commands !== undefined;
}

/** Call it after deleting the devices. */
export function removeTunnelFilter(routes: NetlinkSocket, user: TunnelUser): void {
  using netfilter = new NetlinkSocket(netlinkFamily.netfilter);
  keepTunnelFilter({ routes, netfilter }, user, []);
}

function tableChanges(netfilter: NetlinkSocket, table: string, tunnels: readonly FilteredTunnel[]): string | undefined {
  if (tunnels.length === 0) return hasTable(netfilter, table) ? removeTable(table) : undefined;
  const present = dumpTable(netfilter, nftMessage.getChain, table).flatMap((each) => each.text(chainField.name) ?? []);
  const chains = tunnelFilterChains(tunnels);
  const isComplete =
    chains.every(({ name }) => present.includes(name)) &&
    dumpTable(netfilter, nftMessage.getRule, table).length === chains.flatMap(({ rules }) => rules).length;
  if (isComplete) return undefined;
  return renderUpdate(table, { chains, sets: new Map(), counters: [] }, { chains: present, sets: [], counters: [] });
}
