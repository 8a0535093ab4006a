/** What a drain says about connections that stay, and when it runs its hook. */
import { describe, expect, it } from "vitest";
import { parse } from "yaml";
import { hasVariants, inSoak } from "../../support/variants.ts";
import { blockWith } from "../../walkthrough/quotes.ts";
import { Scene } from "../unfit/scene.ts";
import { http } from "../unfit/services.ts";
import { ProxyHosts, type Way } from "./proxy-hosts.ts";
import { page } from "./servers.ts";

const vanishingPort = 30_000;

async function startProxies(way: Way): Promise<ProxyHosts> {
  const hosts = await ProxyHosts.start(way, "hook");
  try {
    await Promise.all([hosts.startProxy(hosts.site.source), hosts.startProxy(hosts.site.target)]);
    return hosts;
  } catch (error) {
    await hosts[Symbol.asyncDispose]();
    throw error;
  }
}

describe.each(["cluster", ...inSoak("pair")] as const)("a drain in a %s", { timeout: 600_000 }, (way) => {
  it("names the program and its clients, and reports a hook that fails, which runs once (V32, V33)", async () => {
    await using hosts = await startProxies(way);
    await using scene = new Scene(hosts.site, http);
    const { source, target, client } = hosts.site;
    const range = (first: number, last: number) => `sysctl -qw net.ipv4.ip_local_port_range="${first} ${last}"`;
    await hosts.site.sh(client, range(vanishingPort, vanishingPort + 1));
    await hosts.clients("idle").untilServedBy("connected");
    await hosts.site.sh(client, range(32_768, 60_999));
    const [idle, busy] = [hosts.clients("idle"), hosts.clients("pool")];
    await Promise.all([idle.untilServedBy("connected"), busy.untilServedBy(source, 40)]);
    await scene.filter(client, "inet", "input", `tcp dport { ${vanishingPort}, ${vanishingPort + 1} } drop`);

    const drain = hosts.begin("drain", source);
    await drain.untilSaid(/haproxy holds 10 connections at tcp\/80: 8 busy, 1 idle, 1 vanished\./);
    expect(drain.text).toMatch(/1 vanished\.\n.*systemctl reload haproxy.*drainHook.*\n.*--close-idle/);

    await hosts.addHook(source, "echo no such unit >&2; exit 5");
    const again = hosts.begin("drain", source);
    await again.untilSaid(/drainHook of .* has failed, and baton goes on without it: exit code 5: no such unit/);
    await busy.untilServedBy(target, 40);
    await hosts.restartAgent(source);
    expect([...busy.failures, ...idle.failures]).toEqual([]);
    const last = hosts.begin("drain", source, "--close-idle", "5s");
    expect(await last.exitCode(), last.text).toBe(0);
    expect(last.text.match(/drainHook of .* has failed/g), last.text).toHaveLength(1);
    expect(hosts.hookRuns(source)).toBe(1);
  });

  if (hasVariants)
    it("runs a hook with the settings of nginx's recipe only after the last UDP flow (V32)", async () => {
      await using hosts = await startProxies(way);
      const { source, target } = hosts.site;
      await Promise.all([hosts.startUdpServer(source), hosts.startUdpServer(target)]);
      await hosts.addHook(source, "true", parse(blockWith(page, "reload, nginx")).drainHook);
      const [busy, session] = [hosts.clients("pool"), hosts.clients("session")];
      await Promise.all([busy.untilServedBy(source, 40), session.untilServedBy(source)]);
      const drain = hosts.begin("drain", source);
      await drain.untilSaid(/holds 1 UDP flow/);
      await session.untilServedBy(source);
      expect(hosts.hookRuns(source)).toBe(0);
      await session[Symbol.asyncDispose]();
      expect(await drain.exitCode(), drain.text).toBe(0);
      await busy.untilServedBy(target, 40);
      expect([hosts.hookRuns(source), busy.failures]).toEqual([1, []]);
    });

  if (hasVariants)
    it("runs no hook if new clients fail, is undone if the hook's clients fail, and runs it again next time (V32)", async () => {
      await using hosts = await startProxies(way);
      const { source, target, client, address } = hosts.site;
      await hosts.addHook(source);
      const busy = hosts.clients("pool", "http2");
      const expectUndone = async (): Promise<void> => {
        const drain = hosts.begin("drain", source);
        expect(await drain.exitCode(), drain.text).toBe(1);
        expect(drain.text).toContain("has undone the drain");
        await hosts.site.reset();
      };
      await busy.untilServedBy(source, 40);
      {
        await using scene = new Scene(hosts.site, http);
        const closed = `ip saddr ${hosts.site.clientsNetwork} ip daddr ${address} tcp flags syn drop`;
        await scene.filter(target, "inet", "input", closed);
        {
          await using visitors = new Scene(hosts.site, http);
          await visitors.visit(client);
          await expectUndone();
        }
        expect([hosts.hookRuns(source), busy.failures]).toEqual([0, []]);
        await expectUndone();
        expect(hosts.hookRuns(source)).toBe(1);
      }
      await busy[Symbol.asyncDispose]();

      const fresh = hosts.clients("pool", "http2");
      await fresh.untilServedBy(source, 40);
      await hosts.succeed("drain", source);
      await fresh.untilServedBy(target, 40);
      expect([hosts.hookRuns(source), fresh.failures]).toEqual([2, []]);
    });
});

it.each(["pair", ...inSoak("cluster")] as const)(
  "a soft stop of HAProxy during the drain of a %s interrupts no connection (R34)",
  { timeout: 600_000 },
  async (way) => {
    await using hosts = await startProxies(way);
    const { source, target } = hosts.site;
    const busy = hosts.clients("pool");
    await busy.untilServedBy(source, 40);
    const drain = hosts.begin("drain", source);
    await drain.untilSaid(/haproxy holds 8 connections/);
    await hosts.stopProxySoftly(source);
    expect(await drain.exitCode(), drain.text).toBe(0);
    await busy.untilServedBy(target, 40);
    expect(busy.failures).toEqual([]);
    expect(drain.text).toMatch(/8 connections survived the move; then .*closed by/);
    expect(drain.text).not.toMatch(/server stopped|reset by the server/);
  },
);
