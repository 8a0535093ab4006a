/** The simulated provider's network, as rules for the router and for the fabric's bridge. */
import { type Attachment, aliasOf, type Cloud, type CloudAddress, type Machine, parts } from "./cloud.ts";

const [outside, inside] = ["eth0", "eth1"];

const attachmentsOf = (machines: readonly Machine[]): Attachment[] =>
  machines.flatMap((machine) => [machine, ...(machine.uplink ? [machine.uplink] : [])]);

/** Names the mark and the routing table that lead to the device, and the zone in which its firewall tracks connections. */
const idOf = ({ machines }: Cloud, device: Attachment | undefined): number =>
  1 + attachmentsOf(machines).findIndex(({ port }) => port === device?.port);

function deviceFor(cloud: Cloud, { kind }: CloudAddress, own: string): Attachment | undefined {
  const machine = cloud.machineWith(own);
  return kind === "floating" ? (machine?.uplink ?? machine) : machine;
}

/** Lines for `ip -batch`. A packet's mark selects the machine that it is routed to. */
export function routeLines(cloud: Cloud): readonly string[] {
  const toMachines = attachmentsOf(cloud.machines).flatMap((device) => [
    `route replace default via ${device.addresses[0]} table ${1_000 + idOf(cloud, device)}`,
    `rule add fwmark ${idOf(cloud, device)} table ${1_000 + idOf(cloud, device)}`,
  ]);
  return [`route replace 203.0.113.0/24 dev ${inside}`, ...toMachines];
}

const routedOf = ({ addresses }: Cloud): string[] =>
  addresses.filter(({ kind }) => kind !== "elastic").map(({ ip }) => ip);

/** A machine may send only from its own addresses, and from those that can be routed to it. */
export function bridgeRuleset(cloud: Cloud): string {
  const routed = routedOf(cloud);
  const sources = attachmentsOf(cloud.machines).map(
    ({ port, addresses: own }) => `iifname "${port}" ip saddr != { ${[...own, ...routed]} } drop`,
  );
  const stopped = attachmentsOf(cloud.machines.filter(({ name }) => cloud.instances.get(name)?.state === "stopped"));
  return table("bridge", {
    "sources { type filter hook prerouting priority 0": sources,
    "subnet { type filter hook forward priority 0": [
      ...stopped.flatMap(({ port }) => [`iifname "${port}" drop`, `oifname "${port}" drop`]),
      ...cloud.addresses
        .filter(({ kind }) => kind === "secondary")
        .flatMap((address) => secondaryRules(cloud, address)),
    ],
  });
}

/** The subnet passes no gratuitous ARP, and only the machine that has a secondary address gets and sends its packets. */
function secondaryRules(cloud: Cloud, { ip, edge }: CloudAddress): string[] {
  const having = parts.map((part) => cloud.machineWith(edge[part]));
  return [
    `arp saddr ip ${ip} arp daddr ip ${ip} drop`,
    ...attachmentsOf(cloud.machines.filter((machine) => !having.includes(machine))).flatMap(({ port }) => [
      `iifname "${port}" arp saddr ip ${ip} drop`,
      `iifname "${port}" ip saddr ${ip} drop`,
      `oifname "${port}" ip daddr ${ip} drop`,
    ]),
  ];
}

/** Drops what the firewalls take for invalid. */
function trackingRules({ knobs, addresses }: Cloud): string[] {
  if (knobs.groups === "tracked") return ["ct state invalid drop"];
  return addresses
    .filter(({ kind }) => kind === "floating")
    .flatMap(({ ip }) => ["saddr", "daddr"].map((end) => `ip ${end} ${ip} ct state invalid drop`));
}

export function edgeRuleset(cloud: Cloud): string {
  const { addresses, machines, knobs } = cloud;
  const aliased = knobs.unmapped === "alias" ? machines.flatMap((machine) => machine.addresses) : knobs.ownPublic;
  const ofParts = (
    direction: "in" | "out",
    rule: (address: CloudAddress, own: string, node: number) => string,
  ): string[] =>
    addresses.flatMap((address) =>
      parts.flatMap((part) => {
        const own = address.edge[part];
        return part.startsWith(direction) && own !== undefined ? rule(address, own, Number(part.at(-1))) : [];
      }),
    );
  const mapped = (address: CloudAddress, own: string, node: number): string => {
    const from = address.kind === "elastic" ? own : address.ip;
    return `ip saddr ${from} ether saddr ${deviceFor(cloud, address, own)?.linkAddress} th dport & 4 == ${node * 4}`;
  };
  const leaving = `iifname != "${outside}" oifname "${outside}"`;
  return table("ip", {
    "inbound { type filter hook prerouting priority raw": [
      ...attachmentsOf(machines).map(
        (device) =>
          `ip saddr { ${routedOf(cloud)} } ether saddr ${device.linkAddress} ct zone set ${idOf(cloud, device)}`,
      ),
      `iifname != "${outside}" accept`,
      ...ofParts("in", (address, own, node) => {
        const { ip, kind } = address;
        const id = idOf(cloud, deviceFor(cloud, address, own));
        const how = kind === "elastic" ? `ip daddr set ${own}` : `meta mark set ${id} ct zone set ${id}`;
        return `ip daddr ${ip} th sport & 2 == ${node * 2} ${how} accept`;
      }),
      ...aliased.map((own) => `ip daddr ${aliasOf(own)} ip daddr set ${own} accept`),
      "fib daddr type != local drop",
    ],
    // A firewall in front of each machine. If it tracks connections, it picks them up midway.
    "group { type filter hook forward priority filter": [
      `iifname "${inside}" oifname "${inside}" accept`,
      ...trackingRules(cloud),
      ...ofParts(
        "out",
        (address, own, node) =>
          `${leaving} ${mapped(address, own, node)} meta mark set ${256 + addresses.indexOf(address)}`,
      ),
    ],
    "tracked { type nat hook postrouting priority srcnat":
      knobs.unmapped === "snat" ? [`${leaving} meta mark 0 masquerade`] : [],
    "outbound { type filter hook postrouting priority 200": [
      `oifname != "${outside}" accept`,
      "fib saddr type local accept",
      ...addresses.map(({ ip }, index) => `meta mark ${256 + index} ip saddr set ${ip} accept`),
      ...aliased.map((own) => `ip saddr ${own} ip saddr set ${aliasOf(own)} accept`),
      "meta protocol ip drop",
    ],
  });
}

/** Replaces the table in one transaction. */
function table(family: string, chains: Readonly<Record<string, readonly string[]>>): string {
  const name = `table ${family} provider`;
  const body = Object.entries(chains).map(([head, rules]) => [`chain ${head};`, ...rules, "}"].join("\n"));
  return [`add ${name}`, `delete ${name}`, `${name} {`, ...body, "}", ""].join("\n");
}
