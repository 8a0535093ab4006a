/** Which packets take a gateway's fast path, and that the others fare as they do without it. In real kernels. */
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from "vitest";
import type { Port } from "../../../src/core/flow/port.ts";
import type { GatewayState } from "../../../src/core/node/state.ts";
import { before, ip, prefix } from "../../unit/host/dataplane/gateway-states.ts";
import { type GatewayKernel, startGatewayKernel } from "../gateway/kernel.ts";
import { Actor } from "./actor.ts";
import { Namespace } from "./namespace.ts";
import type { PeerCalls } from "./peer.script.ts";

const plans = [
  { family: 4, outer: "198.51.100.", inner: "10.77.0.", far: "198.18.0.", service: "203.0.113.10", length: 24 },
  { family: 6, outer: "2001:db8:c::", inner: "fd77::", far: "2001:db8:d::", service: "2001:db8::10", length: 64 },
] as const;
const soon = { timeout: 30_000, interval: 10 };
/** Lets the gateway read what the kernel does not announce. */
const rereadMs = 2_000;
const [echoPort, tcpPort] = [7, 80];
const [fast, normal] = [
  { in: 1, out: 1 },
  { in: 0, out: 0 },
];

describe.each(plans)("a gateway's fast path for IPv$family (G7)", ({ family, outer, inner, far, service, length }) => {
  const resources = new AsyncDisposableStack();
  const icmp = family === 4 ? "icmp" : "icmpv6";
  const tooBig = family === 4 ? "destination-unreachable" : "packet-too-big";
  const mapping = (own: string) => [{ address: ip(service), private: ip(own), generation: 1n }];
  const state: GatewayState = {
    ...before,
    fabric: [prefix(`${inner}0/${length}`)],
    publicPrefixes: [prefix(service)],
    mappings: mapping(`${inner}11`),
    accepts: [],
  };
  let hosts: Record<"client" | "gateway" | "server", Namespace>;
  let kernel: GatewayKernel;
  let client: Actor<PeerCalls>;
  let server: Actor<PeerCalls>;
  let listener: number;
  let port = 20_000;
  let undo: (readonly [Namespace, string])[] = [];

  beforeAll(async () => {
    const host = (name: string) => resources.use(new Namespace(`fast${family}-${name}`));
    hosts = { client: host("client"), gateway: host("gateway"), server: host("server") };
    for (const each of Object.values(hosts)) each.exec("sysctl", "-qw", "net.ipv6.conf.default.accept_dad=0");
    hosts.gateway.exec("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1");
    hosts.gateway.connect("eth0", `${outer}1/${length}`, hosts.client, "eth0", `${outer}2/${length}`);
    hosts.client.ip(`route add default via ${outer}1`);
    hosts.client.ip(`addr add ${far}2 dev lo`);
    hosts.client.exec(
      "nft",
      `table inet seen { set errors { typeof ${icmp} type; flags dynamic; }
        chain c { type filter hook input priority 0; update @errors { ${icmp} type }; }; }`,
    );
    cableFabric();
    const peer = async (at: Namespace) => resources.use(await Actor.start<PeerCalls>(at, "peer.script.ts"));
    [client, server] = await Promise.all([peer(hosts.client), peer(hosts.server)]);
    await server.call("serve", echoPort, "echo");
    listener = await server.call("listen", tcpPort);
    kernel = resources.use(await startGatewayKernel(hosts.gateway, state, true));
  });
  afterEach(async () => {
    for (const [host, command] of undo.reverse()) host.exec("sh", "-c", command);
    undo = [];
    hosts.client.exec("sh", "-c", `nft flush set inet seen errors; ip -${family} route flush cache`);
    await kernel.call("apply", state);
    await expectObstacle(/^$/);
  });
  afterAll(() => resources.disposeAsync());

  it("takes datagrams in both directions, past the main table", async () => {
    expect(await ask()).toEqual(fast);
    expect(counter("translated_in") + counter("translated_out")).toBe(0);
  });

  it("takes TCP segments that the kernel has merged", async () => {
    const { in: packets } = await upload(10);
    const listing = hosts.gateway.exec("nft", "list ruleset netdev");
    expect(Number(/counter translated_in \{[^}]* bytes (\d+)/.exec(listing)?.[1]) / packets).toBeGreaterThan(1_500);
  });

  it("leaves fragments to the normal way", async () => expect(await ask("x".repeat(3_000))).toEqual(normal));

  it("lets the normal way report an expired time to live", async () => {
    await route(hosts.client, `${service} via ${outer}1 hoplimit 1`);
    await expectError("time-exceeded");
  });

  it("lets the normal way report a datagram that exceeds the MTU of a route", async () => {
    await route(hosts.gateway, `${inner}11 dev eth1 mtu 1300`);
    await expectError(tooBig, "x".repeat(1_400));
    expect(await ask()).toEqual(fast);
  });

  it("lets the normal way report merged segments that exceed the MTU of a device", async () => {
    await change(hosts.gateway, "ip link set eth1 mtu 1300", "ip link set eth1 mtu 1500");
    await upload();
    expect(errors()).toContain(tooBig);
  });

  it("lets the normal way report an instance that does not answer, until it answers again", async () => {
    hosts.gateway.exec("sysctl", "-qw", `net.ipv${family}.neigh.eth1.retrans_time_ms=20`);
    await kernel.call("apply", { ...state, mappings: mapping(`${inner}99`) });
    const afterDatagram = async () => {
      await kernel.call("keep", rereadMs);
      await send("hello");
      return errors();
    };
    await expect.poll(afterDatagram, soon).toContain("destination-unreachable");
    await change(
      hosts.server,
      `ip addr add ${inner}99/${length} dev eth0`,
      `ip addr del ${inner}99/${length} dev eth0`,
    );
    // A ping fails if it joins a neighbour solicitation that has already had its last attempt.
    await vi.waitFor(() => hosts.gateway.exec("ping", "-c1", "-W1", `${inner}99`), soon);
    await kernel.call("keep", rereadMs);
    expect(hosts.gateway.exec("nft", "list maps netdev")).toContain(`${service} : ${inner}99`);
  });

  it("leaves a packet with a source of the fabric to the normal way, which drops it", async () => {
    await change(hosts.client, `ip addr add ${inner}77 dev lo`, `ip addr del ${inner}77 dev lo 2>/dev/null`);
    expect(await taken(() => send("hello", `${inner}77`))).toEqual(normal);
    expect(counter("dropped_spoofed")).toBe(1);
  });

  it("takes no frame for another host", async () => {
    const neighbour = `${outer}1 dev eth0`;
    await change(hosts.client, `ip neigh replace ${neighbour} lladdr 02:00:00:00:00:99`, `ip neigh del ${neighbour}`);
    expect(await taken(() => send("hello"))).toEqual(normal);
  });

  it("follows the routes to a client: one router, several, and none", async () => {
    await change(hosts.client, `ip addr add ${outer}3/${length} dev eth0`, `ip addr del ${outer}3/${length} dev eth0`);
    await route(hosts.gateway, `default via ${outer}2`);
    expect(await ask("hello", `${far}2`)).toEqual(fast);
    await route(hosts.gateway, `${far}0/${length} nexthop via ${outer}2 nexthop via ${outer}3`);
    expect(hosts.gateway.exec("nft", "list ruleset netdev")).toContain("jhash");
    expect(await ask("hello", `${far}2`)).toEqual(fast);
    await route(hosts.gateway, `blackhole ${far}2`);
    expect(await taken(() => send("hello", `${far}2`))).toEqual(normal);
  });

  it("reaches an instance through a router of the fabric", async () => {
    await change(hosts.server, `ip addr add ${inner}50 dev lo`, `ip addr del ${inner}50 dev lo 2>/dev/null`);
    await route(hosts.gateway, `${inner}50 via ${inner}11`);
    await kernel.call("apply", { ...state, mappings: mapping(`${inner}50`) });
    expect((await upload(10)).in).toBeGreaterThan(2);
    expect(hosts.gateway.ip("neigh")).not.toContain(`${inner}50 `);
  });

  it("leaves packets to an address with port mappings to the normal way", async () => {
    const ports = [`udp/${echoPort}` as Port];
    const accepts = [{ address: ip(service), private: ip(`${inner}11`), retiring: false, ports }];
    await kernel.call("apply", { ...state, mappings: mapping(`${inner}12`), accepts });
    expect(await ask()).toEqual({ in: 0, out: 1 });
  });

  const chain = (text: string) => `nft 'table inet own { chain c { type filter hook ${text}; }; }'`;
  const [dropChain, ipFamily] = ["nft delete table inet own", `ip -${family}`];
  const routes = (verb: string) =>
    `for n in $(seq 600); do echo route ${verb} blackhole ${far}2 metric $n; done | ip -batch -`;
  const policy = `src ${far}8 dst ${far}9 dir fwd`;
  it.each([
    [
      "a forward chain",
      chain("forward priority 0; tcp dport 25 drop"),
      dropChain,
      /^firewall: chain c of table inet own/,
    ],
    ["a prerouting chain", chain("prerouting priority -400; tcp dport 25 drop"), dropChain, /^firewall/],
    ["a routing rule", `${ipFamily} rule add to ${far}9 prohibit`, `${ipFamily} rule del to ${far}9`, /^routing_rules/],
    ["an IPsec policy", `ip xfrm policy add ${policy} action block`, `ip xfrm policy del ${policy}`, /^ipsec/],
    ["very many routes", routes("add"), routes("del"), /^many_routes/],
  ])("is not used on a host with %s, and says so", async (_, command, reverse, reason) => {
    await change(hosts.gateway, command, reverse);
    await expectObstacle(reason);
    expect(await ask()).toEqual(normal);
  });

  it("is used beside chains that filter no forwarded packet, and after an ingress filter", async () => {
    const others = [
      "table inet own { chain i { type filter hook input priority 0; tcp dport 25 drop; }",
      "chain f { type filter hook forward priority 0; }; }",
      "table netdev own { chain c { type filter hook ingress device eth0 priority 500; udp length > 99 drop; }; }",
    ];
    await change(hosts.gateway, `nft '${others.join("\n")}'`, `${dropChain}; nft delete table netdev own`);
    expect(await ask()).toEqual(fast);
    expect(await taken(() => send("x".repeat(100)))).toEqual(normal);
  });

  it("serves a device that was removed and added again", async () => {
    hosts.gateway.ip("link del eth1");
    cableFabric();
    await expectObstacle(/^$/);
    expect(await ask()).toEqual(fast);
  });

  it("outlasts a flush of the ruleset", async () => {
    hosts.gateway.exec("nft", "flush ruleset");
    expect(await ask()).toEqual(fast);
  });

  function cableFabric(): void {
    hosts.gateway.connect("eth1", `${inner}1/${length}`, hosts.server, "eth0", `${inner}11/${length}`);
    hosts.server.ip(`route add default via ${inner}1`);
  }

  async function change(host: Namespace, command: string, reverse: string): Promise<void> {
    host.exec("sh", "-ec", command);
    undo.push([host, reverse]);
    await kernel.call("keep");
  }

  function route(host: Namespace, text: string): Promise<void> {
    return change(host, `ip -${family} route add ${text}`, `ip -${family} route del ${text}`);
  }

  async function expectObstacle(reason: RegExp): Promise<void> {
    await expect.poll(async () => (await kernel.call("keep", rereadMs))[family], soon).toMatch(reason);
  }

  /** The packets that take the fast path meanwhile. Over veth devices a packet arrives within the sender's system call. */
  async function taken(act: () => Promise<unknown>): Promise<typeof fast> {
    const earlier = await kernel.call("packets");
    await act();
    const now = await kernel.call("packets");
    return { in: now.in - earlier.in, out: now.out - earlier.out };
  }

  async function send(text: string, from = `${outer}2`): Promise<number> {
    const socket = await client.call("associate", [from, ++port], [service, echoPort]);
    await client.call("send", socket, text);
    return socket;
  }

  function ask(text = "hello", from?: string): Promise<typeof fast> {
    return taken(async () => {
      const socket = await send(text, from);
      await expect.poll(() => client.call("receive", socket), soon).toBe(`echo ${text}`);
    });
  }

  /** Sends nine full segments at once, which the kernel passes on as one packet if it may. */
  function upload(times = 1): Promise<typeof fast> {
    const text = "x".repeat(13_000);
    return taken(async () => {
      const socket = await client.call("connect", [`${outer}2`, ++port], [service, tcpPort]);
      const accepted = await server.call("accept", listener);
      let received = "";
      const receive = async () => {
        received += await server.call("receive", accepted);
        return received.length;
      };
      for (let sent = 1; sent <= times; sent++) {
        await client.call("send", socket, text);
        await expect.poll(receive, soon).toBe(sent * text.length);
      }
    });
  }

  async function expectError(type: string, text = "hello"): Promise<void> {
    expect(await taken(() => send(text))).toEqual(normal);
    await expect.poll(errors, soon).toContain(type);
  }

  function errors(): string {
    return hosts.client.exec("nft", "list set inet seen errors");
  }

  function counter(name: string): number {
    return Number(/packets (\d+)/.exec(hosts.gateway.exec("nft", `list counter inet baton ${name}`))?.[1]);
  }
});
