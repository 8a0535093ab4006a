/** Networks, firewalls and proxies in which baton could harm the clients of a Service. */
import { spawnSync } from "node:child_process";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { deleteConntrack, dumpConntrack, openConntrack } from "../../../src/host/kernel/conntrack/conntrack.ts";
import { within } from "../../bench/cost/system-calls.ts";
import { paths, serviceObject, servicePort } from "../../support/kubernetes-objects.ts";
import {
  all,
  balanced,
  flushRuleset,
  handed,
  proxyRules,
  Site,
  type SiteNode,
  sh,
  until,
} from "../../system/balanced/site.ts";
import type { Namespace } from "../../system/kernel/namespace.ts";

function filter(host: Namespace, hook: string, rules: string): Disposable {
  host.exec("nft", `table inet test { chain test { type filter hook ${hook} priority 10; ${rules}; }; }`);
  return { [Symbol.dispose]: () => void host.exec("nft", "delete table inet test") };
}

describe("the clients of a Service", () => {
  let site: Site;
  let n1: SiteNode, n2: SiteNode, far: SiteNode;
  const move = async (from: SiteNode, to: SiteNode): Promise<void> => {
    site.announce(from);
    expect(await site.client.call("open", "old", balanced, 2)).toEqual(all(2));
    site.announce(to);
  };
  const expectLetGo = async (): Promise<void> => {
    expect(await site.client.call("echo", "old", { protocols: ["tcp"] })).toEqual({ "tcp reset": 4 });
    await expect
      .poll(() => site.client.call("echo", "old", { protocols: ["udp"], waitMs: 500 }), { timeout: 15_000 })
      .toEqual({ "udp moved": 4 });
    expect(await site.client.call("open", "new", balanced, 2)).toEqual(all(2));
  };

  beforeAll(async () => {
    site = new Site();
    await site.start();
    [n1, n2, far] = [await site.addNode(), await site.addNode(), await site.addNode(3)];
    await site.startAgents();
    for (const node of site.nodes) await move(node, node);
    for (const node of site.nodes) await site.knows(node, 2);
  });
  afterAll(() => site[Symbol.asyncDispose]());

  const setTtl = (ttl: number): string =>
    sh(site.outside, `sysctl -qw net.ipv4.ip_default_ttl=${ttl} net.ipv6.conf.eth0.hop_limit=${ttl}`);

  it("open flows with a time to live that just reaches the server", async () => {
    for (const ttl of [3, 6, 7, 8]) {
      setTtl(ttl);
      await move(n1, n1);
    }
  });

  it.each([255, 250, 245, 64])("keep their connections with the time to live %i", async (ttl) => {
    setTtl(ttl);
    await move(n1, n2);
    expect(await site.client.call("echo", "old")).toEqual(all(2));
    expect(await site.client.call("close", "old")).toEqual(all(2));
  });

  it("keep their connections when a node returns and announces at once", async () => {
    const dead = ({ host }: SiteNode): number =>
      host.exec("nft", "list set ip6 baton_services dead").split(":").length - 1;
    await until(
      "heartbeats",
      () => n1.host.exec("nft", "list set ip baton_services beating").match(/expires/g)?.length === 2,
    );
    await move(n2, n2);
    site.router.ip("link set n1 nomaster");
    await until("the verdicts", () => dead(n1) === 2);
    n1.agent.pause();
    site.router.ip("link set n1 master lan1");
    site.announce(n1);
    const outcome = await site.client.call("echo", "old");
    n1.agent.resume();
    expect(outcome).toEqual(all(2));
    await until("the return", () => site.nodes.every((node) => dead(node) === 0));
  });

  it("keep busy connections while both nodes flush their rules again and again (Q9)", async () => {
    await move(n1, n2);
    for (const { host } of Array.from({ length: 10 }, () => [n1, n2]).flat()) {
      sh(host, flushRuleset);
      expect(await site.client.call("echo", "old", { protocols: ["tcp"] })).toEqual({ "tcp ok": 4 });
    }
    expect(await site.client.call("echo", "old")).toEqual(all(2));
  });

  it("have a datagram that nobody serves visit each claimant once", async () => {
    site.announce(n2);
    n2.host.exec("nft", "flush table ip kube-proxy; flush table ip6 kube-proxy");
    const before = site.nodes.map(handed);
    const outcome = await site.client.call("open", "lost", balanced, 1, { protocols: ["udp"], waitMs: 1_000 });
    n2.host.exec("nft", proxyRules);
    expect(outcome).toEqual({ "udp silent": 2 });
    expect(site.nodes.map((node, at) => handed(node) - (before[at] ?? 0))).toEqual([0, 4, 0]);
    // The untranslated datagram has left no tracking entry.
    expect(await site.client.call("echo", "lost")).toEqual({ "udp ok": 2 });
  });

  it("keep their UDP flows after the proxy has dropped a datagram for want of a pod", async () => {
    await move(n1, n2);
    {
      using _ = filter(n2.host, "forward", "ct state new drop");
      n2.host.exec("nft", "flush table ip kube-proxy; flush table ip6 kube-proxy");
      await site.client.call("open", "lost", balanced, 1, { protocols: ["udp"], waitMs: 500 });
      n2.host.exec("nft", proxyRules);
    }
    expect(await site.client.call("echo", "old")).toEqual(all(2));
  });

  it("keep a UDP flow that a node first refused and then took, if the address returns at once (Q1)", async () => {
    site.announce(n2);
    {
      using _ = filter(n2.host, "forward", "ct state new drop");
      const outcome = await site.client.call("open", "late", balanced, 1, { protocols: ["udp"], waitMs: 300 });
      expect(outcome).toEqual({ "udp silent": 2 });
    }
    for (const node of [n1, n2]) {
      site.announce(node);
      expect(await site.client.call("echo", "late")).toEqual({ "udp ok": 2 });
    }
  });

  it("are let go if the old node's firewall drops what the tunnel brings", async () => {
    await move(n1, n2);
    using _ = filter(n1.host, "forward", 'iifname "baton-services" drop');
    await expectLetGo();
    await until("the event", async () => (await site.events("ConnectionsLetGo")).join().includes("firewall"));
  });

  it("are let go if their pod has vanished, while those of a living pod stay", async () => {
    await move(n1, n2);
    site.announce(far);
    expect(await site.client.call("open", "living", balanced, 2)).toEqual(all(2));
    site.announce(n2);
    using _ = filter(site.pods, "input", "iifname n1 meta l4proto tcp drop");
    let ended: object | undefined;
    void site.client.call("echo", "old", { protocols: ["tcp"] }).then((outcome) => (ended = outcome));
    await until("the event", async () => {
      expect(await site.client.call("echo", "living")).toEqual(all(2));
      return ended && (await site.events("ConnectionsLetGo")).join().includes("their pod");
    });
    expect(ended).toEqual({ "tcp reset": 4 });
  });

  it("get a reset if the replies of a node on the same segment are lost", async () => {
    await move(n1, n2);
    using _ = filter(n1.host, "forward", "iifname cni0 drop");
    expect(await site.client.call("echo", "old", { protocols: ["tcp"], bytes: 50_000 })).toEqual({ "tcp reset": 4 });
  });

  it("can't reach the tunnel's port, and pods can't either", async () => {
    using _ = filter(n1.host, "prerouting", "udp length 10 counter");
    site.pods.ip(`route add ${n2.addresses[0]} via 10.244.1.1`);
    for (const [host, to] of [
      [site.outside, n1.addresses[0]],
      [site.pods, "10.244.1.1"],
      [site.pods, n2.addresses[0]],
    ] as const)
      host.exec("bash", "-c", `for port in 7431 7433; do echo x >/dev/udp/${to}/$port; done`);
    await expect.poll(() => n1.host.exec("nft", "list table inet test"), { timeout: 10_000 }).toContain("packets 3 ");
  });

  it("open UDP flows at a node whose firewall drops what the tunnel brings back", async () => {
    site.announce(far);
    using _ = filter(far.host, "forward", 'iifname "baton-services" drop');
    expect(await site.client.call("open", "new", balanced, 2)).toEqual(all(2));
  });

  it("are let go if the router takes no replies from the old node", async () => {
    await move(far, n1);
    using _ = filter(
      site.router,
      "forward",
      `iifname lan3 ip saddr ${balanced[0]} drop; iifname lan3 ip6 saddr ${balanced[1]} drop`,
    );
    await expectLetGo();
  });

  it("lose no datagram to a node whose firewall blocks the tunnel, and keep connections when it opens", async () => {
    const isDead = async (): Promise<boolean> =>
      (await site.admin(n2, "metrics")).includes(`peer="${n1.addresses[0]}"} 0`);
    await move(n1, n2);
    {
      using _ = filter(n1.host, "input", "udp dport 7431 drop");
      await until("the verdict", () => n2.host.exec("nft", "list set ip6 baton_services skipped").includes("elements"));
      expect(await isDead()).toBe(true);
      expect(await site.client.call("open", "new", balanced, 2)).toEqual(all(2));
    }
    await until("the return", () => !n2.host.exec("nft", "list set ip6 baton_services skipped").includes("elements"));
    expect(await site.client.call("echo", "old")).toEqual(all(2));
  });

  it("keep an idle connection's claim after its lingering, while a claim without connections ends", async () => {
    await move(n1, n2);
    for (const { host } of [n1, far]) sh(host, "for ip in ip ip6; do nft flush set $ip baton_services used; done");
    using conntrack = within(far.host.name, openConntrack);
    for (const record of dumpConntrack(conntrack))
      if (record.original.destinationPort === servicePort) deleteConntrack(conntrack, record);
    await expect
      .poll(() => site.admin(far, "metrics"), { timeout: 90_000, interval: 500 })
      .toContain("baton_kubernetes_claims 0\n");
    await site.knows(n2, 1);
    expect(await site.client.call("echo", "old", { protocols: ["tcp"] })).toEqual({ "tcp ok": 4 });
  });

  it("are untouched if their Service is left out", async () => {
    await move(n1, n2);
    await site.api.call(
      "put",
      `${paths.services}/echo`,
      serviceObject(balanced, { annotations: { "baton/keep-connections": "false" } }),
    );
    await until("the change", () => !n2.host.exec("nft", "list set ip baton_services addresses").includes("elements"));
    expect(await site.client.call("echo", "old")).toEqual(all(2, "reset", "moved"));
  });
});

describe("a node", () => {
  it.each([
    ["eBPF", "nft flush ruleset"],
    ["ipvs", `ip link add kube-ipvs0 type bridge; ip address add ${balanced[0]} dev kube-ipvs0`],
  ])("stays unchanged with the proxy %s, and an event says why", async (word, setUp) => {
    await using site = new Site();
    await site.start();
    const { host } = await site.addNode();
    sh(host, setUp);
    await site.startAgents();
    await expect
      .poll(() => site.events("UnsupportedProxy"), { timeout: 30_000 })
      .toEqual([expect.stringContaining(word)]);
    expect(sh(host, "nft list tables; ip -br link")).not.toContain("baton");
  });

  it.each([
    `nft 'table ip kube-proxy { map service-ips { type ipv4_addr . inet_proto . inet_service : verdict; elements = { 10.0.1.100 . tcp . 80 : accept }; }; }'`,
    "iptables-nft -t nat -N KUBE-SERVICES; iptables-nft -t nat -A KUBE-SERVICES -d 10.0.1.100 -p tcp --dport 80 -j ACCEPT",
    "ip link add kube-ipvs0 type bridge; ip address add 10.0.1.100 dev kube-ipvs0",
  ])("refuses to let a Service's address float: %#", async (setUp) => {
    await using site = new Site();
    sh(site.router, `ip link add eth0 up type bridge; ip address add 10.0.1.11/24 dev eth0; ${setUp}`);
    const add = (address: string) =>
      spawnSync(
        "ip",
        `netns exec ${site.router.name} bin/baton floating add ${address} --peer 10.0.1.12 --dry-run --directory /nonexistent`.split(
          " ",
        ),
        { encoding: "utf8" },
      );
    expect(add("10.0.1.100").stderr).toMatch(/kube-proxy serves 10.0.1.100.*docs\/setup\/kubernetes.md/s);
    expect(add("10.0.1.101").status).toBe(0);
  });
});
