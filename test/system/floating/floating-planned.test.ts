/** What the hosts of a floating address tell each other for a planned drain, and `--keep planned`. */
import { uptime } from "node:os";
import { join } from "node:path";
import { describe, expect, it, vi } from "vitest";
import { serverProgram } from "../../../services/lab/traffic/driver.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { DrainRequestFile, type Service } from "../../../src/floating/planned/drain-request.ts";
import { repositoryRoot } from "../../check/files.ts";
import { inSoak } from "../../support/variants.ts";
import { until } from "../lab-fixture.ts";
import { patiently } from "./databases.ts";
import { configure, startDrain, startPair } from "./draining.ts";
import { Lan } from "./lan.ts";
import { configOf, untilReadiness } from "./readiness.ts";
import { withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

const drainRequests = (lan: Lan, host: string) => new DrainRequestFile(configOf(lan, host));
const ready = { isPrepared: true, peers: [{ isPrepared: true, wantsToDrain: false, isOlder: false }] };

const hooksOf = (lan: Lan, host: string) => lan.sh(host, "nft list chains").match(/hook \w+/g) ?? [];
const routingOf = (lan: Lan, host: string): string =>
  lan.sh(host, `ip -${lan.family} rule; sysctl net.ipv4.conf.all net.ipv4.conf.eth0 net.ipv6.ip_nonlocal_bind`);

async function needsGate(lan: Lan, host: string): Promise<boolean> {
  const script = join(repositoryRoot, "packaging/systemd/agent-gate-needed.sh");
  return (await lan.run(host, "sh", script, join(lan.directory(host), "agent.yaml"))).code === 0;
}

describe.concurrent("a planned drain", { timeout: 240_000 }, () => {
  it.each([{ family: 4, channel: "direct" }, ...inSoak({ family: 6, channel: "vxlan" })] as const)(
    "is the only time in which --keep planned has rules for clients: IP version $family, $channel (Z11)",
    async ({ family, channel }) => {
      await using lan = new Lan(family);
      const address = lan.address as IpAddress;
      lan.move("lb1");
      await Promise.all(lan.hosts.map((host) => lan.serve(host, { bound: true })));
      const before = routingOf(lan, "lb1");
      const ofTunnelFilter = channel === "vxlan" ? ["hook input", "hook forward", "hook prerouting"] : [];
      const untilResting = () =>
        vi.waitFor(async () => {
          for (const host of lan.hosts) {
            expect(hooksOf(lan, host)).toEqual(["hook prerouting", ...ofTunnelFilter]);
            expect(routingOf(lan, host)).toBe(before);
            expect(await needsGate(lan, host)).toBe(false);
          }
        }, patiently);
      await lan.install("--keep", "planned", "--channel", channel);
      await untilResting();
      const traffic = new Traffic(lan, { from: ["far"], udp: false });
      await traffic.open("old", "lb1");

      const at = (tcp: number, udp = tcp): Service[] =>
        (["tcp", "udp"] as const).map((protocol) => ({ address, protocol, port: { tcp, udp }[protocol] }));
      const services = [...at(7000, 7003), ...at(65_535)];
      drainRequests(lan, "lb1").announce({ held: [address], services });
      await untilReadiness(lan, "lb1", { peers: [{ unanswered: [] }] });
      // The kernel still has these answers, and they say nothing about a later request.
      const later = { sinceUptimeMs: uptime() * 1_000 + withinMs };
      await untilReadiness(lan, "lb1", { peers: [{ missing: [], unanswered: services }] }, later);
      await untilReadiness(lan, "lb1", {
        ...ready,
        peers: [{ ...ready.peers[0], missing: at(65_535), unanswered: [] }],
      });
      lan.move("lb2");
      await traffic.open("new", "lb2");
      await traffic.close("old");

      await lan.kill("agent-lb1", "SIGKILL");
      lan.sh("lb1", "nft flush ruleset");
      expect(await needsGate(lan, "lb1")).toBe(true);
      drainRequests(lan, "lb1").withdraw();
      lan.startAgent("lb1");
      await lan.untilHealthy("lb1");
      lan.move("lb1");
      await traffic.expectProgress();
      await lan.kill("agent-lb2", "SIGKILL");
      lan.startAgent("lb2");
      await lan.untilHealthy("lb2");
      await traffic.close("new");

      await traffic.open("last", "lb1");
      await untilResting();
      await traffic.expectProgress();
      lan.move("lb2");
      await traffic.expectReset("last");
    },
  );

  it.each([
    { family: 4, table: "ip6", finds: "a watch before the move" },
    { family: 6, table: "inet", finds: "the firewall's connection tracking" },
  ] as const)("keeps UDP clients that have been quiet since before it, by $finds (U9)", async ({ family, table }) => {
    await using lan = new Lan(family);
    await startPair(lan, { keep: "planned" });
    // A firewall for the other family tracks none of the clients.
    lan.sh(
      "lb1",
      `nft 'table ${table} firewall { chain in { type filter hook input priority 0; ct state new accept; }; }'`,
    );
    // The watch is no longer than this time.
    configure(lan, "lb1", "udpIdleMs: 14000\n");
    const client = lan.client("far");
    const seen = () => client.collect("quiet", { end: false });
    await client.datagrams({ group: "quiet", to: lan.address, count: 3, intervalMs: 12_000 });
    await vi.waitFor(async () => expect((await seen()).servers).toEqual({ lb1: 3 }), patiently);

    const drain = startDrain(lan, "lb1");
    const steps = table === "ip6" ? /Watching udp\/7003 for .*has taken/s : /^(?!.*Watching).*has taken/s;
    await drain.prints(steps);
    await drain.prints(/ 3 UDP flows/);
    const { sent } = await seen();
    await vi.waitFor(async () => expect((await seen()).sent).toBeGreaterThanOrEqual(sent + 3), patiently);
    expect(await client.collect("quiet", { end: true })).toMatchObject({ lostAtMs: [], servers: { lb1: 3 } });
    await drain.kill("SIGINT");
  });

  it("shows each host the other's wish, and only reports a server that pauses (Z12)", async () => {
    await using lan = new Lan(4);
    await using cleanUp = new AsyncDisposableStack();
    lan.move("lb1");
    lan.start("server", "lb1", process.execPath, serverProgram, "lb1", lan.address);
    cleanUp.defer(() => lan.kill("server", "SIGKILL"));
    await lan.install();
    await until("the server", withinMs, () => lan.log("server") !== "");
    const traffic = new Traffic(lan, { from: ["far"] });
    await traffic.open("old", "lb1");

    for (const host of lan.hosts) drainRequests(lan, host).announce({ held: [], services: [] });
    await untilReadiness(lan, "lb2", { peers: [{ isPrepared: true, wantsToDrain: true, goesFirst: true }] });
    await lan.kill("agent-lb2", "SIGKILL");
    await untilReadiness(lan, "lb1", {
      peers: [{ hasHeard: true, isPrepared: false, wantsToDrain: true, goesFirst: false }],
    });
    drainRequests(lan, "lb2").withdraw();
    lan.startAgent("lb2");
    await untilReadiness(lan, "lb1", ready);

    lan.move("lb2");
    lan.signal("server", "SIGSTOP");
    await until("the doubt", withinMs, () => lan.log("agent-lb1").includes("baton kept them"));
    expect((await lan.floating("lb1", "list")).stdout).toMatch(/baton kept them.* read nothing/);
    expect((await lan.floating("lb1", "wait", "--deadline", "1s")).stderr).toMatch(
      /baton kept them.*--on-deadline cut/s,
    );
    lan.signal("server", "SIGCONT");
    await traffic.close("old");
    expect(await lan.listed("lb1")).toMatchObject({ letGo: [] });
  });
});
