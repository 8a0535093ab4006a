/** The firewalls of the table of reachability. Each filters packets for the host and packets that the host forwards. */
import { isIP } from "node:net";

export interface Firewall {
  readonly by: "port" | "source" | "device";
  readonly policy: "accept" | "drop";
}

export const firewalls: readonly Firewall[] = (["port", "source", "device"] as const).flatMap((by) =>
  (["accept", "drop"] as const).map((policy) => ({ by, policy })),
);

/** What an administrator knows of a host's network. */
export interface Perimeter {
  /** The devices at which clients and containers arrive. The firewall trusts all others. */
  readonly untrustedDevices: readonly string[];
  readonly banned: readonly string[];
  /** The ports that clients may use, and those of baton itself. They are matched after the host's NAT. */
  readonly openPorts: readonly (number | string)[];
  readonly closedPorts: readonly (number | string)[];
}

const setOf = (elements: readonly (number | string)[]): string => `{ ${elements.join(", ")} }`;

function rulesOf({ by, policy }: Firewall, perimeter: Perimeter): string[] {
  const devices = setOf(perimeter.untrustedDevices.map((device) => `"${device}"`));
  const ports = policy === "drop" ? perimeter.openPorts : perimeter.closedPorts;
  const byPort = `meta l4proto { tcp, udp } th dport ${setOf(ports)} ${policy === "drop" ? "accept" : "drop"}`;
  const bans = perimeter.banned.map((address) => `${isIP(address) === 4 ? "ip" : "ip6"} saddr ${address} drop`);
  return {
    port: [byPort],
    source: [...bans, "meta l4proto { tcp, udp } accept"],
    device: [`iifname != ${devices} accept`, ...bans, byPort],
  }[by];
}

/** A shell command that replaces the host's firewall in one step, and leaves other tables alone. */
export function loadFirewall(firewall: Firewall, perimeter: Perimeter): string {
  const common = ["ct state established,related accept", "iif lo accept", "meta l4proto { icmp, icmpv6, vrrp } accept"];
  const rules = [...common, ...rulesOf(firewall, perimeter)].join("; ");
  const chains = ["input", "forward"].map(
    (hook) => `chain ${hook} { type filter hook ${hook} priority 0; policy ${firewall.policy}; ${rules}; };`,
  );
  return `nft 'add table inet firewall; delete table inet firewall; table inet firewall { ${chains.join(" ")} }'`;
}

/** A shell command that removes the tables of baton that `nft flush ruleset` would remove. */
export const flushBaton = `nft list tables | grep baton | while read -r table; do nft delete $table 2>/dev/null || true; done`;
