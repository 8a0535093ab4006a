/** The table of traits: ways in which real pairs differ. Pure. */
import { dataPorts, type Family, other, ports } from "./layout.ts";
import { backServer, haproxy, serverAt, serverTraits } from "./server-traits.ts";
import type { ClientGroup, Place, Trait } from "./trait.ts";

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
    blocks: ({ file }) => `track_file drained {\nfile ${file("run/drained")}\nweight -20\ninit_file 0\n}`,
    vrrp: () => "track_file {\ndrained\n}",
    agent: ({ file }) => `mover: { drain: echo 1 >${file("run/drained")}, resume: echo 0 >${file("run/drained")} }`,
    boot: ({ address }) => `ip address add ${address} dev eth0 preferred_lft 0`,
    notify: ({ namespace, address, at, host }) =>
      `[ $3 != MASTER ] || ip -n ${namespace("router")} route replace ${address} via ${at("outer", host)}`,
  },
  // The gateway answers ARP only for senders of its own network, and the hosts' entries age within an event.
  "other-network": {
    group: "routes",
    family: 4,
    excludes: ["vmac", "wg-quick"],
    mayLetGo: true,
    otherNetwork: true,
    atRouter: ({ at }) => `ip address add ${at("provider", "router")}/24 dev eth0
      sysctl -qw net.ipv4.conf.eth0.arp_ignore=2 net.ipv4.neigh.eth0.base_reachable_time_ms=1200000`,
    boot: () => `ip route del default; cd /proc/sys/net/ipv4/neigh/eth0
      echo 1000 >base_reachable_time_ms; echo 1 >delay_first_probe_time; echo 200 >retrans_time_ms`,
    vrrp: ({ at, address }) => {
      const gateway = at("provider", "router");
      return `virtual_routes {\n${gateway}/32 dev eth0 scope link\n0.0.0.0/0 via ${gateway} dev eth0 src ${address}\n}`;
    },
  },
  "rp-filter": { group: "reverse path", family: 4, boot: () => "sysctl -qw net.ipv4.conf.all.rp_filter=1" },
  "fib-filter": {
    group: "reverse path",
    mayLetGo: true,
    mayRefuse: true,
    rules: () => chain("reverse", "prerouting", 10, ["meta l4proto icmpv6 accept", "fib saddr . iif oif missing drop"]),
  },
  "drop-invalid": { group: "firewall", rules: () => firewall },
  "deny-output": {
    group: "firewall",
    mayLetGo: true,
    mayRefuse: true,
    rules: () =>
      firewall +
      chain("firewall", "output", 0, [
        ...stateful,
        "oif lo accept",
        `tcp dport { 9, ${ports.redis}, ${ports.behind} } accept`,
      ]),
  },
  "logging-firewall": {
    group: "firewall",
    staggered: true,
    rules: ({ ip, at, address, host }) =>
      `table inet firewall {\ncounter logged {\n}\n}\n${chain("firewall", "input", 0, [
        `${ip} saddr { ${at("outer", other(host))}, ${at("inner", other(host))} } ${ip} daddr ${address} meta l4proto tcp counter name logged`,
        "meta l4proto { icmp, icmpv6 } ct state invalid counter name logged",
      ])}${firewall}`,
    logged: () => "nft reset counter inet firewall logged | grep -oP 'packets \\K\\d+'",
    clients: () => [{ name: "hasty", kind: "new-hasty" }],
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
    ...haproxy(
      ({ family }) => `source ${family === 4 ? "0.0.0.0" : ":::0"} usesrc clientip`,
      (place) =>
        `${forwarding}\n${ipLines(place, "rule add fwmark 1 table 100", "route add local default dev lo table 100")}`,
    ),
    mayLetGo: true,
    innerGateway: true,
    rules: () => chain("proxy", "prerouting", -149, ["meta l4proto tcp socket transparent 1 meta mark set 1"]),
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
    drainOptions: () => `--ignore-ports ${ports.masterOnly}`,
    clients: () => [{ name: "vpn", kind: "udp", port: ports.masterOnly, mayLetGo: true }],
  },
  "second-port": {
    group: "server",
    drainOptions: () => `--ignore-ports ${dataPorts.a}-${dataPorts.b + dataPorts.count}`,
    clients: () => [{ name: "sessions", kind: "session" }],
  },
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
  "weighted-check": { group: "election", script: () => "weight -50" },
  "sync-group": {
    group: "election",
    excludes: ["preempt", "pause-holder", "address-on-both"],
    noPreempt: true,
    vrrp: () => "nopreempt",
    blocks: ({ at, family, prefixLength }, priority) => `vrrp_sync_group both {\ngroup {\npair\nsecond\n}\n}
      vrrp_instance second {\ninterface eth1\nvirtual_router_id 52\npriority ${priority}\nadvert_int 0.5\nnopreempt
      virtual_ipaddress {\n${at("inner", 101)}/${prefixLength}${family === 6 ? " preferred_lft 0" : ""}\n}\n}`,
  },
  ...serverTraits,
} satisfies Record<string, Trait>;

export type TraitName = keyof typeof table;
export const traits: Readonly<Record<TraitName, Trait>> = table;

/** What a pair must know of its scenario. */
export interface PairPlan {
  /** With `planned` the subject must fare like the control until the first drain. */
  readonly keep?: "planned" | undefined;
  /** `baton floating init` sets the pair up. `keep` must be `planned`. */
  readonly init?: true | undefined;
  readonly family: Family;
  readonly traits: readonly TraitName[];
  /** Traits that are not in the table, so that no seed draws them. */
  readonly ownTraits?: readonly Trait[];
  readonly events: readonly string[];
}

export function traitsOf(plan: PairPlan): readonly Trait[] {
  return [...plan.traits.map((name) => traits[name]), ...(plan.ownTraits ?? [])];
}
