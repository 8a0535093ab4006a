/**
 * Drops ARP probes (RFC 5227) for some addresses. The kernel answers a probe for every address in the routing table local,
 * whatever the routing rules say.
 */
import type { IpAddress } from "../../../core/flow/address.ts";
import { withNftables } from "./nftables.ts";
import { TableWatch } from "./table-watch.ts";

/** The addresses expire, so the table does nothing without the agent, for example in a saved ruleset. */
export const probeFilterSeconds = 30;

/**
 * Without addresses it removes the table. Does nothing on a kernel without the family `arp`, because no connection depends on it.
 * @param device gives the table its name
 */
export function dropArpProbes(device: string, addresses: readonly IpAddress[]): void {
  const table = `table arp ${device.replaceAll(/\W/g, "_")}`;
  // A listing can't be loaded if rounding has made `expires` greater than `timeout`.
  const lifetime = `timeout ${2 * probeFilterSeconds}s expires ${probeFilterSeconds}s`;
  const elements = addresses.map((address) => `${address} ${lifetime}`);
  const definition = `${table} {
    set not_held { type ipv4_addr; flags timeout; elements = { ${elements.join(", ")} }; }
    chain probes {
      type filter hook input priority filter;
      arp operation request arp saddr ip 0.0.0.0 arp daddr ip @not_held drop
    }
  }`;
  const commands = [`add ${table}`, `delete ${table}`, ...(addresses.length > 0 ? [definition] : [])].join("\n");
  withNftables((nftables) => TableWatch.own(() => nftables.run(commands)));
}
