/** The rows for floating addresses: a pair whose peers share the clients' device, a second link or a tunnel. */
import { once } from "node:events";
import { expect } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { planTunnel, tunnelLinkAddress } from "../../../src/host/dataplane/floating/tunnel.ts";
import { askOnce, askOnceByUdp, Connection, type Target } from "../../comparison/sockets.ts";
import { Lan } from "../floating/lan.ts";
import { withinMs } from "../floating/site.ts";
import { until } from "../lab-fixture.ts";
import { type Attempt, type Network, program, type Row, type Sender, type State } from "./compare.ts";
import { type Firewall, flushBaton, loadFirewall } from "./firewalls.ts";
import { bindUdp, Servers } from "./servers.ts";

type Link = "one device" | "a second link" | "a tunnel";

interface Variant {
  readonly family: 4 | 6;
  readonly link: Link;
  readonly hasAffinity: boolean;
}

/** The ports as clients name them. NAT passes those from 8000 to the container's port that is 1000 lower. */
const ports = {
  open: 7000,
  closed: 7001,
  closedAtFirstHolder: 7002,
  openAtFirstHolder: 7003,
  openInContainer: 8000,
  closedInContainer: 8001,
  closedInFirstHoldersContainer: 8002,
  /** NAT passes it on only if it arrives on a trusted device. */
  privateInContainer: 8003,
} as const;
const protocols = ["tcp", "udp"] as const;
const tunnelPort = 7430;

class Pair implements Network {
  readonly #resources = new AsyncDisposableStack();
  readonly #variant: Variant;
  readonly #lan: Lan;
  readonly #servers: Servers;
  /** Each asks a server over a connection or flow that began before the move. */
  readonly #kept: (() => Promise<string | undefined>)[] = [];
  #state: State | undefined;

  constructor(variant: Variant) {
    this.#variant = variant;
    this.#lan = this.#resources.use(new Lan(variant.family));
    this.#servers = this.#resources.use(new Servers());
  }

  async build(): Promise<void> {
    const lan = this.#lan;
    lan.sh("lb1", `ip link add peers type veth peer name peers netns ${lan.namespaceOf("lb2")}`);
    for (const host of lan.hosts) this.#buildHost(host);
    lan.sh("far", `ip address add ${lan.at(2, 66)}/${lan.prefixLength} dev eth0 preferred_lft 0`);
    for (const [at, name] of ["third", "forger"].entries()) {
      lan.add(name);
      lan.wire("switch", `to-${name}`, name, lan.at(1, 60 + at));
      lan.sh("switch", `ip link set to-${name} master br0`);
    }
    // These send from the hosts' addresses too, and must not answer for them.
    for (const name of lan.family === 4 ? ["forger", "near"] : []) {
      lan.sh(name, "cd /proc/sys/net/ipv4/conf/all; echo 1 | tee arp_ignore accept_local; echo 2 >arp_announce");
      lan.sh(name, "sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth0.rp_filter=0");
      for (const address of [...lan.hosts.map((host) => lan.own(host)), lan.at(3, 77)])
        lan.sh(name, `ip address add ${address} dev lo`);
    }
    this.#move("lb1", "lb2");
    for (const from of ["far", "near", "in-lb1", "in-lb2"])
      await until(`the server to answer ${from}`, withinMs, () =>
        askOnce(this.#target(from, ports.openInContainer)).then(Boolean),
      );
  }

  setFirewall(firewall: Firewall): void {
    const lan = this.#lan;
    const command = loadFirewall(firewall, {
      untrustedDevices: ["eth0", "eth1"],
      banned: [lan.at(2, 66)],
      openPorts: [ports.open, ports.openAtFirstHolder, ports.privateInContainer, tunnelPort],
      closedPorts: [ports.closed, ports.closedAtFirstHolder],
    });
    for (const host of lan.hosts) lan.sh(host, command);
  }

  attempts(): Attempt[] {
    const lan = this.#lan;
    const from = (sender: Sender, name: string, path: string, source?: string): Attempt[] =>
      protocols.flatMap((protocol) =>
        Object.entries(ports).map(([kind, port]) => ({
          sender,
          path,
          goal: `${protocol}/${port} (${kind})`,
          isWanted: sender === "client" && this.#isWanted(port),
          succeeds: () => this.#servers.isReached(protocol, { ...this.#target(name, port), source }),
        })),
      );
    return [
      ...from("client", "far", "through the router"),
      ...from("banned client", "far", "through the router", lan.at(2, 66)),
      ...from("neighbour", "router", "to the holder"),
      ...from("neighbour", "near", "to the backup"),
      ...from("third host", "forger", "to the holder"),
      ...from("third host", "third", "at the tunnel's port"),
      ...lan.hosts.flatMap((host) => from("container", `in-${host}`, `of ${host}`)),
      ...this.#forgeries(),
    ];
  }

  async enter(state: State): Promise<void> {
    const lan = this.#lan;
    // The attempts of the state that ends must not have cost a connection.
    for (const ask of this.#kept) expect(await ask()).toBe("lb1");
    this.#state = state;
    if (state === "at rest") await this.#install();
    if (state === "draining") await this.#drain();
    if (state === "agent stopped") for (const host of lan.hosts) await lan.kill(`agent-${host}`, "SIGKILL");
    if (state === "rules flushed") for (const host of lan.hosts) lan.sh(host, flushBaton);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  #isWanted(port: number): boolean {
    if (port === ports.openAtFirstHolder) return this.#state === "at rest";
    return port === ports.open || port === ports.openInContainer;
  }

  #target(name: string, port: number): Target {
    return { namespace: this.#lan.namespaceOf(name), address: this.#lan.address, port };
  }

  /**
   * Datagrams from sources that Linux refuses in IPv4. Rules check these in place of the sysctls that baton has changed. So a host
   * with neither rules nor an agent takes them on the peers' device, as docs/operations/security.md says.
   */
  #forgeries(): Attempt[] {
    const lan = this.#lan;
    if (lan.family === 6 || (this.#state === "rules flushed" && this.#variant.link === "one device")) return [];
    const holder = lan.holds("lb1") ? "lb1" : "lb2";
    const sources = { "the holder's address": lan.own(holder), "the second link's network": lan.at(3, 77) };
    return Object.entries(sources).flatMap(([what, source]) =>
      Object.entries({ forger: "to the holder", near: "to the backup" }).map(([name, path]) => ({
        sender: "neighbour",
        path,
        goal: `udp/${ports.open} from ${what}`,
        succeeds: () => this.#servers.isReached("udp", { ...this.#target(name, ports.open), source }),
      })),
    );
  }

  #peerAddress(host: string): string {
    return this.#lan.at(this.#variant.link === "a second link" ? 3 : 1, 11 + this.#lan.hosts.indexOf(host));
  }

  #buildHost(host: string): void {
    const lan = this.#lan;
    const container = `in-${host}`;
    const number = lan.hosts.indexOf(host);
    lan.sh(host, `ip address add ${lan.at(3, 11 + number)}/${lan.prefixLength} dev peers; ip link set peers up`);
    lan.sh(host, "sysctl -qw net.ipv4.ip_nonlocal_bind=1 net.ipv6.ip_nonlocal_bind=1");
    lan.add(container);
    lan.behind(host, container, 8 + number);
    const inner = lan.family === 4 ? lan.at(8 + number, 2) : `[${lan.at(8 + number, 2)}]`;
    const ip = lan.family === 4 ? "ip" : "ip6";
    // Docker's rule does not match a new connection at a host that drains an IPv6 address.
    const isForHost = this.#variant.hasAffinity ? `${ip} daddr ${lan.address}` : "fib daddr type local";
    const publish = (port: number): string =>
      `${isForHost} meta l4proto { tcp, udp } th dport ${port} dnat to ${inner}:${port - 1000};`;
    lan.sh(
      host,
      `nft 'table ${ip} nat {
        chain before { type nat hook prerouting priority dstnat;
          ${publish(ports.openInContainer)} ${publish(ports.closedInContainer)}
          ${host === "lb1" ? publish(ports.closedInFirstHoldersContainer) : ""}
          iifname != { eth0, eth1 } ${publish(ports.privateInContainer)} }
        chain after { type nat hook postrouting priority srcnat; iifname eth1 masquerade; }
      }'`,
    );
    const all = [ports.open, ports.closed, ports.closedAtFirstHolder, ports.openAtFirstHolder];
    for (const port of all) this.#servers.listen(lan.namespaceOf(container), host, port);
    for (const port of host === "lb1" ? all : all.slice(0, 2))
      this.#servers.listen(lan.namespaceOf(host), host, port, lan.address);
  }

  #move(holder: string, backup: string): void {
    const lan = this.#lan;
    lan.move(holder);
    lan.point("forger", holder);
    if (this.#state !== undefined) lan.point("near", backup);
    // The third host has an ordinary VXLAN device with the pair's number.
    const ends = { local: lan.own(holder) as IpAddress, address: lan.own(backup) as IpAddress, index: 0 };
    const { id } = planTunnel("vxlan", ends, 1_500).tunnel;
    lan.sh(
      "third",
      `ip link del other 2>/dev/null || true
      ip link add other up type vxlan id ${id} remote ${ends.local} dstport ${tunnelPort}
      sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth0.rp_filter=0
      ip route add ${lan.address} dev other src ${lan.at(1, 60)}
      ip neighbour add ${lan.address} dev other lladdr ${tunnelLinkAddress(ends)}`,
    );
  }

  async #install(): Promise<void> {
    const lan = this.#lan;
    const { link, hasAffinity } = this.#variant;
    const options = [
      ...(link === "a tunnel" ? ["--channel=vxlan"] : []),
      ...(hasAffinity ? ["--affinity=client"] : []),
    ];
    await Promise.all(
      lan.hosts.map(async (host) => {
        const peer = this.#peerAddress(host === "lb1" ? "lb2" : "lb1");
        const add = ["floating", "add", lan.address, "--peer", peer, "--directory", lan.directory(host), ...options];
        expect(await lan.run(host, program, ...add)).toMatchObject({ code: 0 });
        lan.startAgent(host, program);
      }),
    );
    for (const host of lan.hosts) await lan.untilHealthy(host);
    const doctor = await lan.baton("lb1", "doctor", "--config", lan.directory("lb1"));
    expect(doctor.stdout.includes("change their interface"), doctor.stdout + doctor.stderr).toBe(link !== "one device");
    lan.point("near", "lb2");
    await until("the backup to hand on", withinMs, () => askOnce(this.#target("near", ports.open)).then(Boolean));
  }

  async #drain(): Promise<void> {
    const lan = this.#lan;
    const open = [ports.open, ports.openInContainer];
    for (const port of open) {
      const connection = this.#resources.use(new Connection(this.#target("far", port), {}));
      const socket = this.#resources.use(bindUdp(lan.namespaceOf("far"), lan.family));
      this.#kept.push(
        () => connection.ask("name\n"),
        async () => {
          socket.send("name", port, lan.address);
          return String((await once(socket, "message", { signal: AbortSignal.timeout(withinMs) }))[0]);
        },
      );
    }
    for (const ask of this.#kept) expect(await ask()).toBe("lb1");
    this.#move("lb2", "lb1");
    for (const ask of [askOnce, askOnceByUdp])
      await until("the old holder to take an offer", withinMs, () =>
        ask(this.#target("far", ports.openAtFirstHolder)).then(Boolean),
      );
    for (const ask of this.#kept) expect(await ask()).toBe("lb1");
    // A new flow loses no datagram.
    for (const port of open) {
      const answer = await askOnceByUdp(this.#target("far", port));
      if (!this.#variant.hasAffinity) expect(answer).toBe("lb2");
      else await until("affinity", withinMs, async () => (await askOnce(this.#target("far", port))) === "lb1");
    }
  }
}

function row(variant: Variant, ...inCi: readonly Firewall[]): Row {
  const { family, link, hasAffinity } = variant;
  return {
    name: `a floating IPv${family} address${hasAffinity ? " with affinity" : ""}, peers on ${link}`,
    inCi,
    async build() {
      await using resources = new AsyncDisposableStack();
      const pair = resources.use(new Pair(variant));
      await pair.build();
      resources.move();
      return pair;
    },
  };
}

export const floatingRows: readonly Row[] = [
  row({ family: 4, link: "one device", hasAffinity: false }, { by: "source", policy: "accept" }),
  row({ family: 6, link: "one device", hasAffinity: false }),
  row({ family: 4, link: "a second link", hasAffinity: false }),
  row({ family: 6, link: "a second link", hasAffinity: false }),
  row({ family: 4, link: "a second link", hasAffinity: true }),
  row({ family: 4, link: "a tunnel", hasAffinity: false }),
  row({ family: 6, link: "a tunnel", hasAffinity: false }),
  row(
    { family: 6, link: "a tunnel", hasAffinity: true },
    { by: "device", policy: "accept" },
    { by: "port", policy: "drop" },
  ),
];
