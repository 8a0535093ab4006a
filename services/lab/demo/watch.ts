/**
 * Counts packets that must never arrive at the client's network interface. The nftables table is in the client's own
 * namespace, where no part of baton runs. The system tests use it too.
 */
import { runCommand, tryCommand } from "../command.ts";

export interface CardCounts {
  /** Packets with a source address in the fabric. */
  readonly privateSource: number;
  /**
   * TCP resets, except those of connections that both ends have already closed. A kernel sends such a reset without
   * harm if an older ACK arrives after the last one.
   */
  readonly resets: number;
}

const table = "inet watch";

/** Watches the family of the prefix `fabric`. A second call adds the other family to the same counters. */
export async function startCardWatch(namespace: string, fabric: string): Promise<void> {
  const [family, ip] = fabric.includes(":") ? ["ipv6", "ip6"] : ["ipv4", "ip"];
  const ownFins = `own_fins_${family}`;
  const peerFins = `peer_fins_${family}`;
  const departing = `${ip} daddr . tcp dport . tcp sport`;
  const arriving = `${ip} saddr . tcp sport . tcp dport`;
  const ruleset = [
    `table ${table} {`,
    "  counter private_source { }",
    "  counter resets { }",
    ...[ownFins, peerFins].map(
      (set) => `  set ${set} { typeof ${arriving}; flags dynamic, timeout; timeout 2m; size 65536; }`,
    ),
    "  chain departures {",
    "    type filter hook output priority raw; policy accept;",
    `    tcp flags & syn == syn delete @${ownFins} { ${departing} }`,
    `    tcp flags & syn == syn delete @${peerFins} { ${departing} }`,
    `    tcp flags & fin == fin update @${ownFins} { ${departing} }`,
    "  }",
    "  chain arrivals {",
    "    type filter hook prerouting priority raw; policy accept;",
    `    ${ip} saddr ${fabric} counter name private_source`,
    `    tcp flags & fin == fin update @${peerFins} { ${arriving} }`,
    `    tcp flags & rst == rst ${arriving} @${ownFins} ${arriving} @${peerFins} accept`,
    `    meta nfproto ${family} tcp flags & rst == rst counter name resets`,
    "  }",
    "}",
  ];
  await runCommand("ip", ["netns", "exec", namespace, "nft", ruleset.join("\n")]);
}

export async function readCardWatch(namespace: string): Promise<CardCounts> {
  const { stdout } = await tryCommand("ip", [
    "netns",
    "exec",
    namespace,
    "nft",
    "-j",
    "list",
    "counters",
    "table",
    "inet",
    "watch",
  ]);
  const listed = JSON.parse(stdout) as { nftables: { counter?: { name: string; packets: number } }[] };
  const packets = (name: string): number => {
    const found = listed.nftables.find((entry) => entry.counter?.name === name)?.counter;
    if (found === undefined) throw new Error(`no counter ${name} in ${namespace}`);
    return found.packets;
  };
  return { privateSource: packets("private_source"), resets: packets("resets") };
}
