/**
 * Two hosts on different networks that announce a floating address by BGP. Each router prefers its own host, and all devices
 * have an MTU of 1,500.
 *
 *     near - r1 ---- r2 - far
 *            |       |
 *           lb1     lb2
 */
import { writeFileSync } from "node:fs";
import { frrCommands } from "../frr.ts";
import { until } from "../lab-fixture.ts";
import { Site, withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

const sides = [
  { side: 1, other: 2, router: "r1", host: "lb1", client: "near" },
  { side: 2, other: 1, router: "r2", host: "lb2", client: "far" },
] as const;

export interface Routers {
  /** Each router drops packets from its host unless it routes their source address there. */
  readonly checksSources?: boolean;
  /** What r1 does while both hosts announce the address: spread the flows over both, or prefer lb2. */
  readonly whenBoth?: "spread" | "prefer lb2";
  /** The hosts' BGP daemon. The routers run BIRD. */
  readonly daemon?: "bird" | "frr";
}

export class Routed extends Site {
  constructor(family: 4 | 6) {
    super(family, ["lb1", "lb2"], ["r1", "r2", "near", "far"]);
    this.wire("r1", "core", "r2", this.at(5, 2), this.at(5, 1));
    this.sh(
      "r1",
      `ip address add ${this.at(5, 1)}/${this.prefixLength} dev core; ip route add default via ${this.at(5, 2)}`,
    );
    for (const { side, router, host, client } of sides) {
      for (const [name, network] of [
        [host, 10 + side],
        [client, 20 + side],
      ] as const) {
        this.wire(router, `to-${name}`, name, this.at(network, 2), this.at(network, 1));
        this.sh(router, `ip address add ${this.at(network, 1)}/${this.prefixLength} dev to-${name}`);
      }
      this.sh(router, "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1");
      this.sh(router, `sysctl -qw net.ipv${family}.fib_multipath_hash_policy=1`);
      this.sh(host, "sysctl -qw net.ipv4.conf.all.rp_filter=1");
    }
  }

  own(name: string): string {
    return this.at(11 + this.hosts.indexOf(name), 2);
  }

  get #prefix(): string {
    return `${this.address}/${this.family === 4 ? 32 : 128}`;
  }

  /** lb1 announces the address, and has the connections of the group `old`. `options`: of `baton floating add`. */
  async begin(routers: Routers, ...options: string[]): Promise<Traffic> {
    this.hold("lb1", true);
    this.startBgp(routers);
    const servers = this.hosts.map((host) => this.serve(host, { bound: true }));
    await Promise.all([this.install(...options), this.untilRouted("lb1", "lb1"), ...servers]);
    const traffic = new Traffic(this);
    await traffic.open("old", "lb1");
    return traffic;
  }

  /** Starts the daemons. A host announces the address while it is on its loopback device. */
  startBgp({ checksSources = false, whenBoth, daemon = "bird" }: Routers = {}): void {
    for (const { side, other, router, host } of sides) {
      const prepends = side === 1 && whenBoth !== undefined ? { spread: 1, "prefer lb2": 2 }[whenBoth] : 0;
      const fromHost = `import filter { ${"bgp_path.prepend(65099); ".repeat(prepends)}accept; }; export none;`;
      this.#bird(router, side, [
        `protocol kernel { merge paths; ipv${this.family} { export all; }; }`,
        this.#session(side, this.own(host), 10 + side, fromHost),
        this.#session(side, this.at(5, other), other, "import all; export all;"),
      ]);
      if (daemon === "frr") this.#frr(host, side);
      else
        this.#bird(host, 10 + side, [
          `protocol direct { ipv${this.family}; interface "lo"; }`,
          this.#session(10 + side, this.at(10 + side, 1), side, `import none; export where net = ${this.#prefix};`),
        ]);
      const spoofed = `iifname to-${host} fib saddr . iif oif missing counter drop`;
      if (checksSources)
        this.sh(router, `nft 'table inet urpf { chain c { type filter hook prerouting priority 0; ${spoofed}; }; }'`);
    }
  }

  hold(host: string, isHeld: boolean): void {
    this.sh(host, `ip address ${isHeld ? "add" : "del"} ${this.#prefix} dev lo`);
  }

  /** Switches BIRD's announcement without touching the address. */
  async announce(host: string, isAnnounced: boolean): Promise<void> {
    const command = ["birdc", "-s", `${this.directory(host)}.socket`, isAnnounced ? "enable" : "disable", "direct1"];
    await until("BIRD", withinMs, async () => (await this.run(host, ...command)).code === 0);
  }

  /** Waits until each router sends the address's packets to these hosts. */
  async untilRouted(...hostsOfRouters: [string, string]): Promise<void> {
    const hostsOf = ({ router, host }: (typeof sides)[number]): string =>
      [...this.sh(router, `ip -${this.family} route show ${this.#prefix}`).matchAll(/dev (\S+)/g)]
        .map(([, device]) => (device === `to-${host}` ? host : this.hosts.find((each) => each !== host)))
        .sort()
        .join("+");
    await until(`the routes to ${hostsOfRouters}`, withinMs, () => `${sides.map(hostsOf)}` === `${hostsOfRouters}`);
  }

  /** Bytes that a host has sent into its tunnel. */
  tunnelled(host: string): number {
    return Number(this.sh(host, "cat /sys/class/net/baton-f-*/statistics/tx_bytes"));
  }

  #session(own: number, neighbour: string, other: number, filters: string): string {
    const timers = "connect delay time 1; connect retry time 1; error wait time 1, 1;";
    return `protocol bgp { local as ${65_000 + own}; neighbor ${neighbour} as ${65_000 + other}; ${timers} ipv${this.family} { ${filters} }; }`;
  }

  #bird(name: string, number: number, protocols: readonly string[]): void {
    const base = this.directory(name);
    writeFileSync(`${base}.bird`, [`router id 10.9.9.${number};`, "protocol device { }", ...protocols, ""].join("\n"));
    this.start(`bird-${name}`, name, "bird", "-f", "-c", `${base}.bird`, "-s", `${base}.socket`);
  }

  #frr(host: string, side: number): void {
    const directory = `${this.directory(host)}.frr`;
    const neighbour = `neighbor ${this.at(10 + side, 1)}`;
    const text = `router bgp ${65_010 + side}
 bgp router-id 10.9.9.${10 + side}
 no bgp ebgp-requires-policy
 ${neighbour} remote-as ${65_000 + side}
 ${neighbour} timers connect 1
 address-family ipv${this.family} unicast
  redistribute connected route-map floating
  ${neighbour} activate
 exit-address-family
${this.family === 4 ? "ip" : "ipv6"} prefix-list floating permit ${this.#prefix}
route-map floating permit 10
 match ${this.family === 4 ? "ip" : "ipv6"} address prefix-list floating
`;
    for (const [daemon, command] of frrCommands(directory, text)) this.start(`${daemon}-${host}`, host, ...command);
  }
}
