/**
 * Watches some ports of floating addresses for a moment. Without connection tracking, the kernel keeps no trace of a UDP client, or
 * of a connection that its client has closed. The rules change no packet, and their table ends with this process.
 */
import { type AddressFamily, familyOf } from "../../core/flow/address.ts";
import { type FlowKey, type Protocol, protocols } from "../../core/flow/flow.ts";
import type { ServicePort } from "../../host/connections/listeners.ts";
import type { NetlinkSocket } from "../../host/kernel/netlink/netlink.ts";
import { Nftables } from "../../host/kernel/nftables/nftables.ts";
import { streamSetKeys } from "../../host/kernel/nftables/set-elements.ts";
import type { Clock } from "../../runtime/clock.ts";
import { udpFlowOf } from "../counting/udp-flows.ts";

const watchMs = 500;
const flowsMax = 4_096;
const families = [4, 6] as const;

/** Returns the UDP flows that got an answer, and the TCP connections that ended in order. None if the kernel refuses the rules. */
export async function watchArrivals(
  netfilter: NetlinkSocket,
  ports: readonly ServicePort[],
  { clock, signal }: { readonly clock: Pick<Clock, "sleep">; readonly signal: AbortSignal },
): Promise<FlowKey[]> {
  if (ports.length === 0) return [];
  const table = `inet baton_arrivals_${process.pid}`;
  using nftables = new Nftables();
  const parts = families.map((family) => rulesOf(family, ports));
  if (!nftables.run(`table ${table} {\nflags owner\n${parts.join("\n")}\n}`).ok) return [];
  await clock.sleep(watchMs, signal);
  const read = (family: AddressFamily, protocol: Protocol): FlowKey[] =>
    Array.from(streamSetKeys(netfilter, table, `${protocol}_served${family}`), (key) => udpFlowOf(family, key))
      .filter((flow) => flow !== undefined)
      .map(({ address, port, client, clientPort }) => ({
        address,
        protocol,
        port,
        peer: client,
        peerPort: clientPort,
      }));
  return families.flatMap((family) => protocols.flatMap((protocol) => read(family, protocol)));
}

function rulesOf(family: AddressFamily, ports: readonly ServicePort[]): string {
  const [ip, type] = family === 4 ? ["ip", "ipv4_addr"] : ["ip6", "ipv6_addr"];
  const flows = (name: string): string =>
    `set ${name}${family} { type ${type} . ${type} . inet_service . inet_service; flags dynamic; size ${flowsMax}; }`;
  const watched = (protocol: Protocol): string => {
    const own = ports.filter((each) => each.protocol === protocol && familyOf(each.address) === family);
    const elements = own.map(({ address, port }) => `${address} . ${port}`).join(", ");
    return `set ${protocol}_ports${family} { type ${type} . inet_service; ${elements && `elements = { ${elements} };`} }`;
  };
  const answer = (protocol: Protocol): string => `${ip} saddr . ${ip} daddr . ${protocol} dport . ${protocol} sport`;
  return `${[...["asked", "tcp_served", "udp_served"].map(flows), ...protocols.map(watched)].join("\n")}
    chain questions${family} {
      type filter hook input priority filter;
      ${ip} daddr . udp dport @udp_ports${family} add @asked${family} { ${ip} daddr . ${ip} saddr . udp sport . udp dport }
    }
    chain answers${family} {
      type filter hook output priority filter;
      ${answer("udp")} @asked${family} add @udp_served${family} { ${answer("udp")} }
      tcp flags & fin == fin ${ip} saddr . tcp sport @tcp_ports${family} add @tcp_served${family} { ${answer("tcp")} }
    }`;
}
