/** BIRD moves a floating address between hosts on different networks, under live connections. */
import { describe, expect, it } from "vitest";
import { hasVariants, inSoak } from "../../support/variants.ts";
import { Actor } from "../kernel/actor.ts";
import type { PeerCalls } from "../kernel/peer.script.ts";
import { until } from "../lab-fixture.ts";
import { expectWhole } from "../live-remap.ts";
import { Routed } from "./routed.ts";
import { withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

describe.each([...inSoak(4), 6] as const)("when BGP moves an IPv%i address", { timeout: 180_000 }, (family) => {
  it("connections survive while the routers disagree and check source addresses (Z1, Z2, Z8)", async () => {
    await using site = new Routed(family);
    const traffic = await site.begin({ checksSources: true });
    site.hold("lb2", true);
    await site.untilRouted("lb1", "lb2");
    await traffic.expectProgress();
    const far = new Traffic(site, { from: ["far"] });
    await far.open("while both announce", "lb2");
    const silent = site.client("near");
    await silent.open({ group: "down", kind: "download", to: site.address, count: 1, bytesPerSecond: 500_000 });

    site.hold("lb1", false);
    await site.untilRouted("lb2", "lb2");
    await traffic.open("new", "lb2");
    site.hold("lb1", true);
    site.hold("lb2", false);
    await site.untilRouted("lb1", "lb1");
    await far.close("while both announce");
    for (const group of ["old", "new"]) await traffic.close(group);
    for (const kind of await silent.close("down")) expectWhole(kind, "closed", "lb1");
  });

  it.each([...inSoak([["lb2"]]), [["lb1", "lb2"]]] as const)(
    "clients that only receive survive a return without the agents of %j (Z1, Z8)",
    async (hosts) => {
      await using site = new Routed(family);
      const traffic = await site.begin({ checksSources: true });
      site.hold("lb2", true);
      site.hold("lb1", false);
      await site.untilRouted("lb2", "lb2");
      await traffic.expectProgress();
      for (const host of hosts) await site.kill(`agent-${host}`, "SIGKILL");
      site.hold("lb1", true);
      site.hold("lb2", false);
      await site.untilRouted("lb1", "lb1");
      await traffic.close("old");
    },
  );

  if (hasVariants)
    it("a one-way UDP stream survives a return from a peer without its agent (Z1, Z8)", async () => {
      await using site = new Routed(family);
      await site.begin({ checksSources: true });
      const start = (name: string) =>
        Actor.start<PeerCalls>({ name: site.inside(name).at(-1) ?? "" }, "peer.script.ts");
      await using server = await start("lb1");
      await using client = await start("far");
      const ends = { server: [site.address, 5_004], client: [site.at(22, 2), 5_006] } as const;
      const sending = await server.call("associate", ends.server, ends.client);
      const receiving = await client.call("associate", ends.client, ends.server);
      const arrives = (text: string) =>
        until(`the datagram "${text}"`, withinMs, async () => {
          await server.call("send", sending, text);
          return (await client.call("receive", receiving)) === text;
        });
      await arrives("before");
      site.hold("lb2", true);
      site.hold("lb1", false);
      await site.untilRouted("lb2", "lb2");
      await client.call("send", receiving, "keep-alive");
      await expect.poll(() => server.call("receive", sending), { timeout: withinMs }).toBe("keep-alive");
      await arrives("moved");
      await site.kill("agent-lb2", "SIGKILL");
      await until(
        "lb1 to miss the reports",
        withinMs,
        () => !site.sh("lb1", "nft list sets").match(/holding_\S+ \{[^}]*expires/),
      );
      site.hold("lb1", true);
      site.hold("lb2", false);
      await site.untilRouted("lb1", "lb1");
      await arrives("returned");
    });

  if (hasVariants)
    it("connections from before baton's start survive, although their segments exceed the tunnel's room (Z1)", async () => {
      await using site = new Routed(family);
      site.hold("lb1", true);
      site.startBgp({ checksSources: true });
      await Promise.all([site.untilRouted("lb1", "lb1"), site.serve("lb1", { bound: true })]);
      const client = site.client("far");
      for (const kind of ["download", "upload"] as const)
        await client.open({ group: "old", kind, to: site.address, count: 1, bytesPerSecond: 500_000 });
      // IPv4 needs no ICMP errors, because the tunnel sends fragments.
      site.sh("far", "nft 'table ip t { chain c { type filter hook input priority 0; ip protocol icmp drop; }; }'");
      await site.install();
      site.hold("lb2", true);
      site.hold("lb1", false);
      await site.untilRouted("lb2", "lb2");
      await until("both directions", withinMs, () => site.hosts.every((host) => site.tunnelled(host) > 1_000_000));
      for (const kind of await client.close("old")) expectWhole(kind, "closed", "lb1");
    });

  if (hasVariants)
    it("containers behind NAT and the hosts' own clients keep their connections (Z1, Z8)", async () => {
      await using site = new Routed(family);
      for (const host of site.hosts) await site.serveInContainer(host);
      site.hold("lb1", true);
      site.startBgp({ checksSources: true });
      await Promise.all([site.install(), site.untilRouted("lb1", "lb1")]);
      const traffic = new Traffic(site, { from: ["far", "lb2"], udp: false });
      const datagrams = new Traffic(site, { from: ["near"] });
      for (const each of [traffic, datagrams]) await each.open("old", "lb1");
      site.hold("lb2", true);
      site.hold("lb1", false);
      await site.untilRouted("lb2", "lb2");
      for (const each of [traffic, datagrams]) await each.close("old");
    });
});

describe("when BGP moves an address", { timeout: 180_000 }, () => {
  it("connections survive ECMP and a time without any route, with direct replies (Z1)", async () => {
    await using site = new Routed(4);
    const traffic = await site.begin({ whenBoth: "spread" }, "--return", "direct");
    site.hold("lb2", true);
    await site.untilRouted("lb1+lb2", "lb2");
    await traffic.expectProgress();
    for (const host of site.hosts) site.hold(host, false);
    await site.untilRouted("", "");
    site.hold("lb2", true);
    await site.untilRouted("lb2", "lb2");
    await traffic.open("new", "lb2");
    const download = site.client("far");
    await download.open({ group: "down", kind: "download", to: site.address, count: 1, bytesPerSecond: 2_000_000 });
    site.hold("lb1", true);
    site.hold("lb2", false);
    await site.untilRouted("lb1", "lb1");
    const received = async () => (await download.report({ group: "down", records: true })).records[0]?.bytes ?? 0;
    const [before, tunnelled] = [await received(), site.tunnelled("lb2")];
    await until("the download", withinMs, async () => (await received()) > before + 2_000_000);
    expect(site.tunnelled("lb2") - tunnelled).toBeLessThan(1_000_000);
    for (const group of ["old", "new"]) await traffic.close(group);
  });

  if (hasVariants)
    it("connections survive if both hosts keep the address, and only the announcement moves (Z1, Z8)", async () => {
      await using site = new Routed(4);
      const traffic = await site.begin({ checksSources: true, whenBoth: "prefer lb2" });
      site.hold("lb2", true);
      await site.untilRouted("lb2", "lb2");
      await traffic.open("new", "lb2");
      await site.announce("lb2", false);
      await site.untilRouted("lb1", "lb1");
      for (const group of ["old", "new"]) await traffic.close(group);
    });

  if (hasVariants)
    it("the agent names a tunnel whose packets a reverse-path filter like firewalld's drops (Z7)", async () => {
      await using site = new Routed(6);
      const traffic = await site.begin({});
      const filter = "meta l4proto icmpv6 accept; fib saddr . mark . iif oif missing drop";
      site.sh(
        "lb2",
        `nft 'table inet t { chain c { type filter hook prerouting priority filter + 10; ${filter}; }; }'`,
      );
      const advice = async () => (await site.listed("lb1")).peers[0]?.next;
      await expect.poll(advice, { timeout: withinMs }).toMatch(/exempt the interface baton-f-.* reverse-path/);
      site.sh("lb2", `nft insert rule inet t c iifname ${(await advice())?.match(/baton-f-\S+/)} accept`);
      for (const host of site.hosts) await site.untilHealthy(host);
      site.hold("lb2", true);
      site.hold("lb1", false);
      await site.untilRouted("lb2", "lb2");
      await traffic.close("old");
    });

  it("the agent names a blocked tunnel and lost fragments, and restores a removed tunnel (Z5, Z6, Z7)", async () => {
    await using site = new Routed(4);
    const kernel = () => site.sh("lb1", "nft list ruleset; ip rule; ip route show table all; ip -br address");
    const before = kernel();
    const added = await site.floating("lb1", "add", site.address, "--peer", site.own("lb2"));
    expect(added.stdout).toContain("Both firewalls must accept UDP port 7430");
    await site.install();
    const says = (text: string) =>
      until(text, withinMs, async () => JSON.stringify((await site.listed("lb1")).peers).includes(text));
    const drop = (match: string) =>
      site.sh(
        "r1",
        `nft 'flush ruleset; table ip t { chain c { type filter hook forward priority 0; ${match} drop; }; }'`,
      );
    drop("udp dport 7430");
    await says("let both firewalls accept UDP port 7430");
    drop("ip frag-off & 0x1fff != 0");
    await says("let the network pass fragments");
    site.sh("r1", "nft flush ruleset");
    site.sh("lb1", "ip link del $(basename /sys/class/net/baton-f-*)");
    await site.untilHealthy("lb1");

    await site.kill("agent-lb1", "SIGTERM");
    expect(await site.floating("lb1", "rm", site.address)).toMatchObject({ code: 0 });
    expect(kernel()).toBe(before);
  });
});
