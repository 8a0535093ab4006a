/** The table of traits: ways in which real pairs differ. Pure. */
import { dataPorts, type Family, other, ports } from "./layout.ts";
import type { ClientGroup, Machine, Place, Server, Trait } from "./trait.ts";

function chain(table: string, hook: string, priority: number, rules: readonly string[], type = "filter"): string {
  return `table inet ${table} {\nchain ${type}_${hook} {\ntype ${type} hook ${hook} priority ${priority}\n${rules.join("\n")}\n}\n}\n`;
}

const stateful = [
  "policy drop",
  "meta l4proto { icmp, icmpv6, igmp, vrrp } accept",
  "ct state invalid drop",
  "ct state established,related accept",
];
const services = `th dport { ${Object.values(ports).join(", ")}, ${dataPorts.a}-${dataPorts.b + dataPorts.count} } accept`;
const firewall =
  chain("firewall", "input", 0, [...stateful, "iif lo accept", services]) +
  chain("firewall", "forward", 0, [...stateful, services]);
const forwarding = "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1";
const ipLines = ({ family }: Place, ...lines: string[]): string =>
  `ip -${family} -batch - <<END\n${lines.join("\n")}\nEND`;

const published = ({ ip, address, family }: Place, to: string): string =>
  chain(
    "nat",
    "prerouting",
    -100,
    [
      `${ip} daddr ${address} meta l4proto { tcp, udp } th dport ${ports.published} dnat ${ip} to ${family === 4 ? to : `[${to}]`}:${ports.behind}`,
    ],
    "nat",
  );

function serverAt(place: Place, machine: Machine, address: string, name: string = machine): Server {
  return { machine, port: ports.behind, command: place.server(name, address, ports.behind) };
}
export const backServer = (place: Place): Server => serverAt(place, "back", place.at("inner", "neighbour"));

const tcpAndUdp = (name: string, more: Partial<ClientGroup>): ClientGroup[] =>
  (["tcp", "udp"] as const).map((kind) => ({ name: `${name} ${kind}`, kind, ...more }));

const redis: Trait = {
  group: "server",
  servers: ({ host, file }) => [
    {
      machine: host,
      port: ports.redis,
      command: `redis-server --protected-mode no --save '' --dir ${file("")} --dbfilename ${host}.rdb --repl-diskless-sync-delay 0`,
    },
  ],
  clients: () => [{ name: "writers", kind: "writer", port: ports.redis, mayLetGo: true }],
};

const distantSources = ({ at }: Place): string[] => Array.from({ length: 16 }, (_, hops) => at("far", 60 + hops));

const table = {
  vmac: { group: "devices", excludes: ["fib-filter", "address-on-both"], vrrp: () => "use_vmac" },
  "peer-on-other-device": { group: "devices", innerPeers: true },
  "route-leaves": {
    group: "routes",
    mayLetGo: true,
    boot: (place) => ipLines(place, "route del default"),
    vrrp: ({ family, at }) =>
      `virtual_routes {\n${family === 4 ? "0.0.0.0" : "::"}/0 via ${at("outer", "router")} dev eth0\n}`,
  },
  "address-on-both": {
    group: "routes",
    // A master that resumes runs no notify script, so the route would stay at the other host.
    excludes: ["pause-holder"],
    routed: true,
    boot: ({ address }) => `ip address add ${address} dev eth0 preferred_lft 0`,
    notify: ({ namespace, address, at, host }) =>
      `[ $3 != MASTER ] || ip -n ${namespace("router")} route replace ${address} via ${at("outer", host)}`,
  },
  "rp-filter": { group: "reverse path", family: 4, boot: () => "sysctl -qw net.ipv4.conf.all.rp_filter=1" },
  "fib-filter": {
    group: "reverse path",
    mayLetGo: true,
    rules: () => chain("reverse", "prerouting", 10, ["meta l4proto icmpv6 accept", "fib saddr . iif oif missing drop"]),
  },
  "drop-invalid": { group: "firewall", rules: () => firewall },
  "deny-output": {
    group: "firewall",
    mayLetGo: true,
    rules: () =>
      firewall +
      chain("firewall", "output", 0, [
        ...stateful,
        "oif lo accept",
        `tcp dport { 9, ${ports.redis}, ${ports.behind} } accept`,
      ]),
  },
  "unmasked-restore": { group: "marks", rules: () => chain("uplinks", "prerouting", -150, ["meta mark set ct mark"]) },
  // The rules of wg-quick for a default route. The route leads to the router instead of a tunnel.
  "wg-quick": {
    group: "marks",
    excludes: ["transparent-proxy"],
    boot: (place) =>
      `sysctl -qw net.ipv4.conf.all.src_valid_mark=1\n${ipLines(
        place,
        `route add default via ${place.at("outer", "router")} table 51820`,
        "rule add not fwmark 51820 table 51820",
        "rule add table main suppress_prefixlength 0",
      )}`,
    rules: () =>
      chain("wg", "prerouting", -150, ["meta l4proto udp meta mark set ct mark"]) +
      chain("wg", "postrouting", -150, ["meta l4proto udp meta mark 51820 ct mark set meta mark"]),
  },
  tailscale: {
    group: "marks",
    boot: (place) =>
      ipLines(
        place,
        ...["table main", "table default", "unreachable"].map(
          (action, index) => `rule add priority ${5210 + 20 * index} fwmark 0x80000/0xff0000 ${action}`,
        ),
        "rule add priority 5270 table 52",
      ),
    rules: () => chain("tailscale", "postrouting", 100, ["meta mark & 0xff0000 == 0x40000 masquerade"], "nat"),
  },
  // Calico clears its working bits in each of its chains.
  calico: {
    group: "marks",
    rules: () =>
      Object.entries({ prerouting: -300, input: 0, forward: 0, output: 0, postrouting: -150 })
        .map(([hook, priority]) => chain("calico", hook, priority, ["meta mark set meta mark & 0xfff0ffff"]))
        .join(""),
  },
  container: {
    group: "forwarding",
    container: true,
    boot: () => forwarding,
    rules: (place) => published(place, place.at("container", "neighbour")),
    servers: (place) => [serverAt(place, `in-${place.host}`, place.at("container", "neighbour"), place.host)],
    clients: () => tcpAndUdp("container", { port: ports.published }),
  },
  "nat-router": {
    group: "forwarding",
    mayLetGo: true,
    innerGateway: true,
    boot: () => forwarding,
    rules: (place) => {
      const { ip, address, at } = place;
      const back = at("inner", "neighbour");
      return [
        published(place, back),
        chain("nat", "postrouting", 100, [`${ip} saddr ${back} oifname != eth1 snat ${ip} to ${address}`], "nat"),
        chain("nat", "input", 0, [
          `${ip} daddr ${address} th sport ${ports.behind} drop`,
          `th dport ${ports.published} drop`,
        ]),
        chain("nat", "forward", 0, ["ct state invalid drop", `ct state new th dport != ${ports.behind} drop`]),
      ].join("");
    },
    otherServers: (place) => [backServer(place), serverAt(place, "far", place.at("far", "neighbour"))],
    clients: ({ at }) => [
      ...tcpAndUdp("inward", { port: ports.published }),
      ...tcpAndUdp("outward", { from: "back", address: at("far", "neighbour"), port: ports.behind }),
    ],
  },
  "transparent-proxy": {
    group: "forwarding",
    mayLetGo: true,
    innerGateway: true,
    boot: (place) => `${forwarding}
${ipLines(place, "rule add fwmark 1 table 100", "route add local default dev lo table 100")}
cat >${place.file("haproxy.cfg")} <<END
global
  maxconn 100
  nbthread 1
listen application
  timeout connect 1s
  timeout client 1h
  timeout server 1h
  bind :::${ports.proxy} v6only
  bind 0.0.0.0:${ports.proxy}
  source ${place.family === 4 ? "0.0.0.0" : ":::0"} usesrc clientip
  server back ${place.at("inner", "neighbour")}:${ports.behind}
END`,
    rules: () => chain("proxy", "prerouting", -149, ["meta l4proto tcp socket transparent 1 meta mark set 1"]),
    servers: ({ host, file }) => [
      { machine: host, port: ports.proxy, command: `haproxy -db -f ${file("haproxy.cfg")}` },
    ],
    otherServers: (place) => [backServer(place)],
    clients: () => [{ name: "proxied", kind: "tcp", port: ports.proxy }],
  },
  "redis-demoted": {
    ...redis,
    notify: ({
      at,
      host,
    }) => `[ $3 = MASTER ] && primary="no one" || primary="${at("inner", other(host))} ${ports.redis}"
      while timeout 5 redis-cli replicaof $primary | grep LOADING; do sleep 0.1; done`,
  },
  "redis-not-demoted": redis,
  "udp-at-master": {
    group: "server",
    notify: ({ file, server, host, address }) => `if [ $3 = MASTER ]; then
        setsid ${server(host, address, ports.masterOnly)} 9>&- & echo $! >${file("run/udp.pid")}
      elif [ -e ${file("run/udp.pid")} ]; then kill $(cat ${file("run/udp.pid")}); rm ${file("run/udp.pid")}; fi`,
    clients: () => [{ name: "vpn", kind: "udp", port: ports.masterOnly, mayLetGo: true }],
  },
  "second-port": { group: "server", clients: () => [{ name: "sessions", kind: "session" }] },
  "check-searches-address": {
    group: "track script",
    check: ({ address }) => `if ip address | grep -qwF ${address}; then ask ${address}; fi`,
  },
  "ttl-255": {
    group: "clients",
    atFar: (place) => {
      const sources = distantSources(place);
      const field = place.family === 4 ? "ip ttl" : "ip6 hoplimit";
      const rules = sources.map(
        (source, hops) => `meta l4proto tcp ${place.ip} saddr ${source} ${field} set ${255 - hops}`,
      );
      const addresses = sources.map((source) => `address add ${source} dev eth0 preferred_lft 0`);
      return `nft '${chain("hops", "output", 0, rules)}'\n${ipLines(place, ...addresses)}`;
    },
    clients: (place) => [{ name: "distant", kind: "tcp", sources: distantSources(place) }],
  },
  "near-clients": {
    group: "clients",
    excludes: ["address-on-both"],
    clients: () => tcpAndUdp("near", { from: "near" }),
  },
} satisfies Record<string, Trait>;

export type TraitName = keyof typeof table;
export const traits: Readonly<Record<TraitName, Trait>> = table;

/** What a pair must know of its scenario. */
export interface PairPlan {
  /** With `planned` no event is a drain, so the subject must fare like the control. */
  readonly keep?: "planned" | undefined;
  readonly family: Family;
  readonly traits: readonly TraitName[];
  /** Traits that are not in the table, so that no seed draws them. */
  readonly ownTraits?: readonly Trait[];
  readonly events: readonly string[];
}

export function traitsOf(plan: PairPlan): readonly Trait[] {
  return [...plan.traits.map((name) => traits[name]), ...(plan.ownTraits ?? [])];
}
