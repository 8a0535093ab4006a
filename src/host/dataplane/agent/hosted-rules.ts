/**
 * Allows only the fabric to reach the ports of the hosted tracker and of the agent's gossip, and only the other end to reach
 * the server of an ssh channel. Without these rules the ports would be public, because gateways translate a public address
 * to the same private address, and the host may have an uplink of its own.
 *
 * The rules are at the hook where packets are delivered locally. Packets of old connections to the same port of their owner
 * don't pass this hook, and neither do packets that the host's own NAT sends elsewhere.
 */

import { familyOf } from "../../../core/flow/address.ts";
import type { Link } from "../../../core/node/state.ts";
import type { HookChain } from "../nft/hook-chains.ts";
import { sshPort } from "../nft/names.ts";
import { oneOf } from "../nft/one-of.ts";
import { familyWords } from "../nft/rule-family.ts";
import { pureSyn, type RuleScope } from "./rule-scope.ts";

/** Returns no rules while the fabric's prefixes are unknown, because external packets can't be recognized then. */
export function guardHosted(scope: RuleScope): string[] {
  const { saddr, daddr } = scope.words;
  const { state, host, outsideFabric, family } = scope;
  if (state.fabric.length === 0) return [];
  const ports = host.hostedPorts.filter(({ address }) => address === undefined || familyOf(address) === family);
  return ports.map(({ protocol, address, port }) => {
    const destination = address === undefined ? "" : ` ${daddr} ${address}`;
    // Packets that the host sends to itself may have any source address.
    return `iifname != "lo" ${outsideFabric(saddr)}${destination} ${protocol} dport ${port} counter drop`;
  });
}

/**
 * One chain for both families, because a server listens in both. It drops only SYNs: an outgoing connection from before
 * the agent's start may have the port.
 */
export function guardSshServers(links: readonly Link[]): HookChain[] {
  const served = links.filter(({ kind, ownerEnd }) => kind === "ssh" && ownerEnd);
  if (served.length === 0) return [];
  const peers = served.flatMap(({ id, peerPrivate, peerEndpoint = peerPrivate }) =>
    Array.from(new Set([peerPrivate, peerEndpoint]), (peer) => ({ peer, port: sshPort(id) })),
  );
  const admitted = [...Map.groupBy(peers, ({ peer }) => familyOf(peer))].map(([family, same]) => {
    const keys = same.map(({ port, peer }) => `${port} . ${peer}`);
    return `tcp dport . ${familyWords[family].saddr} { ${keys.join(", ")} } accept`;
  });
  const rules = [...admitted, `tcp dport ${oneOf(served.map(({ id }) => sshPort(id)))} ${pureSyn} counter drop`];
  return [{ name: "input_ssh", hook: "type filter hook input priority mangle", rules }];
}
