/** A drain's hook sends working clients to a host whose firewall is closed. The drain must notice that, and bring them back. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { inSoak } from "../../support/variants.ts";
import { Scene } from "../unfit/scene.ts";
import { http } from "../unfit/services.ts";
import { ProxyHosts } from "./proxy-hosts.ts";

/** Eight connections of a pool ask in turn. */
const answersInRow = 40;

describe.each(["pair", ...inSoak("cluster")] as const)("in a %s", { timeout: 600_000 }, (way) => {
  let hosts: ProxyHosts;
  beforeAll(async () => {
    hosts = await ProxyHosts.start(way, "undo");
    const both = [hosts.site.source, hosts.site.target];
    await Promise.all(both.flatMap((host) => [hosts.addHook(host), hosts.startProxy(host)]));
  });
  afterAll(() => hosts?.[Symbol.asyncDispose]());

  function closeFirewall(scene: Scene, host: string): Promise<AsyncDisposable> {
    const { clientsNetwork, address } = hosts.site;
    return scene.filter(host, "inet", "input", `ip saddr ${clientsNetwork} ip daddr ${address} tcp flags syn drop`);
  }

  async function expectUndone(host: string): Promise<void> {
    const drain = hosts.begin("drain", host);
    expect(await drain.exitCode(), drain.text).toBe(1);
    expect(drain.text).toContain("has undone the drain");
  }

  it("a drain waits for the idle clients that its hook has sent away (V34)", async () => {
    const { source, target } = hosts.site;
    await using scene = new Scene(hosts.site, http);
    await using slow = hosts.clients("slowPool");
    await slow.untilServedBy(source, 8);
    await closeFirewall(scene, target);
    await expectUndone(source);
    await slow.untilServedBy(source, 8);
    expect([hosts.hookRuns(source), slow.failures]).toEqual([1, []]);
  });

  it("the second drain of an upgrade takes the address from the broken first host, and keeps it (Z27)", async () => {
    const { source: first, target: second } = hosts.site;
    await hosts.site.reset();
    await using scene = new Scene(hosts.site, http);
    await using busy = hosts.clients("pool");
    await busy.untilServedBy(first, answersInRow);
    await hosts.succeed("drain", first);
    await busy.untilServedBy(second, answersInRow);
    const closed = await closeFirewall(scene, first);
    await hosts.succeed("resume", first);
    await expectUndone(second);
    await busy.untilServedBy(second, answersInRow);
    if (way === "pair") await hosts.site.sh(second, "nft list table inet baton_hold && nft flush ruleset");
    // keepalived would preempt after four advertisements, and these requests take longer.
    const visits = await scene.visit(hosts.site.client);
    await expect.poll(() => visits.length, { timeout: 90_000 }).toBeGreaterThan(24);
    expect(new Set(visits)).toEqual(new Set([second]));

    await closed[Symbol.asyncDispose]();
    await hosts.succeed("drain", second);
    await busy.untilServedBy(first, answersInRow);
    expect(busy.failures).toEqual([]);
    expect(await hosts.site.sh(second, "nft list tables")).not.toContain("baton_hold");
  });
});
