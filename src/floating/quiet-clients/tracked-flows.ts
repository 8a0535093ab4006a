/** Takes UDP flows from the connection tracking that a firewall or NAT rule keeps on this host anyway. */

import { quietClientMs } from "../../core/api/udp-policy.ts";
import { type AddressFamily, familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { flowStateOfConntrack } from "../../core/flow/observe.ts";
import { conntrackUsage } from "../../host/kernel/conntrack/conntrack.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { tracksEveryPacket } from "../../host/kernel/nftables/tracking-rules.ts";
import type { SharedListings } from "../../host/kernel/shared-listings.ts";
import { readSysctl } from "../../host/kernel/sysctl.ts";
import { addUdpFlows } from "../counting/udp-flows.ts";

/** The kernel rounds an entry's time down, and a client's timer may be late. */
const marginSeconds = 2;

/** Whether the kernel has an entry for each client of the family's sockets and NAT rules that sends often enough. */
export function tracksQuietClients(netfilter: NetlinkSocket, family: AddressFamily): boolean {
  const lasts = (name: string): boolean => Number(readSysctl(`net/netfilter/${name}`)) * 1_000 >= quietClientMs;
  return (
    ["nf_conntrack_udp_timeout", "nf_conntrack_udp_timeout_stream"].every(lasts) && tracksEveryPacket(netfilter, family)
  );
}

/**
 * Adds the answered flows of these ports to baton's set. Each gets only the time that its entry has left, so a client that never
 * returns soon stops counting.
 * @throws KernelError
 */
export function adoptTrackedFlows(
  netfilter: NetlinkSocket,
  address: IpAddress,
  ports: ReadonlySet<number>,
  idleMs: number,
  listings: SharedListings,
): void {
  if (!conntrackUsage()?.count) return;
  const idleSeconds = Math.ceil(idleMs / 1_000);
  const found: { readonly key: FlowKey; readonly seconds: number }[] = [];
  for (const records of listings.entries(netfilter, { protocol: "udp", localAddress: address }))
    for (const record of records) {
      const inbound = record.original.destination === address ? record.original : record.reply;
      const { source: peer, sourcePort: peerPort, destination, destinationPort: port } = inbound;
      if (destination !== address || peer === address || !ports.has(port)) continue;
      const seconds = Math.min(idleSeconds, (record.timeoutSeconds ?? idleSeconds) + marginSeconds);
      if (flowStateOfConntrack(record) === "open")
        found.push({ key: { address, protocol: "udp", peer, peerPort, port }, seconds });
    }
  for (const [expiresSeconds, flows] of Map.groupBy(found, ({ seconds }) => seconds)) {
    const keys = flows.map(({ key }) => key);
    addUdpFlows(netfilter, familyOf(address), keys, { timeoutSeconds: idleSeconds, expiresSeconds });
  }
}
