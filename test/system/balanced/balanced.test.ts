/** The life of an installation on three nodes, of which the third is behind a router. Each test builds on the one before. */

import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { explainRefusal } from "../../../src/balanced/tables.ts";
import { Nftables } from "../../../src/host/kernel/nftables/nftables.ts";
import { within } from "../../bench/cost/system-calls.ts";
import { paths, serviceObject } from "../../support/kubernetes-objects.ts";
import { all, balanced, handed, Site, type SiteNode, sh, until } from "./site.ts";

describe("the addresses of Services", () => {
  let site: Site;
  let n1: SiteNode, n2: SiteNode, n3: SiteNode;
  let pristine: string[];
  const kernelOf = ({ host }: SiteNode): string =>
    sh(
      host,
      "nft -s list ruleset; ip -br link | cut -d' ' -f1; ip route; ip -6 route; ip rule; ip neigh show nud permanent",
    );

  beforeAll(async () => {
    site = new Site();
    await site.start();
    [n1, n2, n3] = [await site.addNode(), await site.addNode(), await site.addNode(3)];
    pristine = site.nodes.map(kernelOf);
  });
  afterAll(() => site[Symbol.asyncDispose]());

  it("lose their connections in a move without baton", async () => {
    site.announce(n2);
    expect(await site.client.call("open", "control", balanced, 3)).toEqual(all(3));
    site.announce(n1);
    expect(await site.client.call("echo", "control")).toEqual(all(3, "reset", "moved"));
  });

  it("get no tunnel on a node that refuses the rules, and an event says so (Q8)", async () => {
    using owner = within(n2.host.name, () => new Nftables());
    owner.apply("add table ip baton_services { flags owner; }");
    // The kernel numbers the devices of a namespace, so a gap shows one that has existed for a moment.
    const nextIndex = (): number =>
      Number.parseInt(sh(n2.host, "ip link add probe type bridge; ip -o link show probe; ip link delete probe"), 10);
    const index = nextIndex();
    n2.agent.start();
    await expect
      .poll(() => site.events("RulesRefused"), { timeout: 30_000 })
      .toEqual([expect.stringMatching(/on node n2.*Operation not permitted/)]);
    await until("the Lease", async () =>
      JSON.stringify(await site.api.call("list", paths.leases)).includes("unsupported"),
    );
    await until("the tunnel's removal", () => !n2.host.exec("ip", "-br", "link").includes("baton-services"));
    expect(nextIndex()).toBe(index + 1);
    expect(kernelOf(n2).replace(/table ip baton_services \{[^}]*\}\n/, "")).toBe(pristine[1]);
    owner.apply("delete table ip baton_services");
    await until("the rules", async () => (await site.admin(n2, "readyz")) === "ready\n");
  });

  it("name the module if the kernel does not find a part of a rule that copies packets", () => {
    using nftables = within(n1.host.name, () => new Nftables());
    // This kernel has the module, so a missing chain causes the same error.
    const outcome = nftables.run("add table ip trial\nadd rule ip trial absent dup to 10.0.1.1\n");
    expect(outcome.ok || explainRefusal(4, outcome.message)).toMatch(/^the kernel lacks the module nft_dup_ipv4\n/);
  });

  it("get no rules where Cilium replaces kube-proxy, although its rules exist, and an event says so", async () => {
    const configure = (value: string) =>
      site.api.call("put", `${paths.configMaps}/cilium-config`, { data: { "kube-proxy-replacement": value } });
    await configure("true");
    n3.host.ip("link add cilium_host type bridge");
    const before = kernelOf(n3);
    await site.startAgents([n3]);
    await expect
      .poll(() => site.events("UnsupportedProxy"), { timeout: 30_000 })
      .toEqual([expect.stringContaining("changes nothing on node n3, because Cilium replaces kube-proxy")]);
    expect(kernelOf(n3)).toBe(before);
    await configure("false");
    await until("the rules", () => kernelOf(n3).includes("baton_services"));
    n3.host.ip("link delete cilium_host");
  });

  it("keep them with baton, also those from before its start, and an event counts them (Q1)", async () => {
    expect(await site.client.call("open", "first", balanced, 3)).toEqual(all(3));
    await site.startAgents([n1]);
    await site.knows(n2, 1);
    site.announce(n2);
    expect(await site.client.call("echo", "first")).toEqual(all(3));
    await expect
      .poll(() => site.events("ConnectionsKept"), { timeout: 30_000 })
      .toEqual(balanced.map((address) => `Node n1 kept 6 connections of ${address} that now arrive at another node`));
    expect(await site.admin(n1, "metrics")).toContain("baton_kubernetes_kept_connections_total 12\n");
    expect(await site.client.call("open", "second", balanced, 3)).toEqual(all(3));
  });

  it("keep them across a router, with packets of full size and fragments", async () => {
    await site.knows(n3, 2);
    site.announce(n3);
    for (const group of ["first", "second"])
      expect(await site.client.call("echo", group, { bytes: 5_000 })).toEqual(all(3));
    expect(await site.client.call("open", "third", balanced, 3, { bytes: 5_000 })).toEqual(all(3));
    expect(
      sh(n3.host, "nft list set ip baton_services unanswered; nft list set ip6 baton_services unanswered"),
    ).not.toContain("elements");
  });

  it("let no new flow past a rule for the uplink, and keep the old ones meanwhile (Q7)", async () => {
    const chain = "chain test { type filter hook forward priority 0; iifname eth0 drop; }";
    n3.host.exec("nft", `table inet test { ${chain}; }`);
    expect(await site.client.call("open", "denied", balanced, 1, { protocols: ["udp"], waitMs: 1_000 })).toEqual({
      "udp silent": 2,
    });
    expect(await site.client.call("echo", "first")).toEqual(all(3));
    n3.host.exec("nft", "delete table inet test");
  });

  it("bring an ICMP error to the node that has its connection", async () => {
    const narrow = (verb: string): string =>
      sh(site.router, `for to in 10.0.2.50 fd00:2::50; do ip route ${verb} $to dev out mtu lock 1300; done`);
    narrow("add");
    expect(await site.client.call("echo", "first", { protocols: ["tcp"], bytes: 50_000 })).toEqual({ "tcp ok": 6 });
    expect(sh(site.pods, "ip route get 10.244.1.1; ip route get fd44:1::1").match(/mtu 1300/g)).toHaveLength(2);
    narrow("del");
  });

  it("leave the traffic of pods and nodes alone (Q2)", async () => {
    sh(site.pods, `ip route add ${balanced[0]} via 10.244.2.1; ip route add ${balanced[1]} via fd44:2::1`);
    const before = handed(n2);
    for (const actor of [site.pod, await site.actorIn(n2.host)])
      expect(await actor.call("open", "inside", balanced, 2)).toEqual(all(2));
    expect(handed(n2)).toBe(before);
  });

  it("need no bits of the mark, and no further rules for further Services (Q2)", async () => {
    const rules = (): string => n3.host.exec("nft", "-st", "list table ip baton_services");
    const before = rules();
    await site.api.call("put", `${paths.services}/more`, serviceObject(["10.0.9.1", "10.0.9.2"]));
    await until("the Service", () => n3.host.exec("nft", "list set ip baton_services addresses").includes("10.0.9.2"));
    expect(rules()).toBe(before);
    expect(before).not.toContain("mark");
  });

  it("keep them while the agents are dead, and when these start without the API (Q3)", async () => {
    await site.knows(n1, 2);
    await site.api.call("setDown", true);
    await Promise.all([n1.agent.end("SIGTERM"), n2.agent.end("SIGKILL"), n3.agent.end("SIGKILL")]);
    n1.agent.start();
    await until("the agent", async () => (await site.admin(n1, "readyz")).includes("not listed"));
    site.announce(n1);
    for (const group of ["first", "second", "third"]) expect(await site.client.call("echo", group)).toEqual(all(3));
  });

  it("let go of a dead node's connections without an agent, and serve new flows (Q4)", async () => {
    site.router.ip("link set n2 nomaster");
    expect(await site.client.call("echo", "second", { protocols: ["tcp"] })).toEqual({ "tcp reset": 6 });
    expect(await site.client.call("echo", "second", { protocols: ["udp"] })).toEqual({ "udp moved": 6 });
    expect(await site.client.call("open", "fourth", balanced, 3)).toEqual(all(3));
    expect(await site.client.call("echo", "third")).toEqual(all(3));
    await site.api.call("setDown", false);
    for (const reason of ["ConnectionsLetGo", "NodeUnreachable"])
      await until(reason, async () => (await site.events(reason)).length > 0);
    site.router.ip("link set n2 master lan1");
    await site.startAgents([n2, n3]);
    expect(await site.client.call("close", "third")).toEqual(all(3));
  });

  it("leave nothing in the kernel after an uninstall (Q5)", async () => {
    const job = await site.process(n1, { role: "uninstall" });
    job.start();
    await until("the job's end", () => !job.running);
    expect(await job.end("SIGKILL")).toBe(0);
    expect(site.nodes.map(kernelOf)).toEqual(pristine);
  });
});
