/** The connection events of a floating address, in a secure cluster as `baton init` creates it. */
import { expect, it } from "vitest";
import { LanCluster } from "../floating/cluster.ts";
import { Lan } from "../floating/lan.ts";
import { Actor } from "../kernel/actor.ts";
import { echoPort, eventually, histories, portsFrom } from "./event-lab.ts";
import type { PortCalls } from "./ports.script.ts";

it("a floating address has events, across a late start, a move, a cut and a host's death (T1, T3, T4)", {
  timeout: 300_000,
}, async () => {
  await using lan = new Lan(4);
  await using actors = new AsyncDisposableStack();
  const actor = async (host: string) =>
    actors.use(await Actor.start<PortCalls>({ name: lan.inside(host).at(-1) ?? "" }, "../connections/ports.script.ts"));
  lan.move("lb1");
  const cluster = await LanCluster.init(lan, "bounds: { failoverLostMs: 2000 }");
  lan.sh("lb1", "nft 'table ip late { chain c { type filter hook output priority 0; tcp dport 4222 drop; }; }'");
  for (const [host, peer] of [
    ["lb1", "lb2"],
    ["lb2", "lb1"],
  ] as const) {
    expect(await lan.floating(host, "add", lan.address, "--peer", lan.own(peer))).toMatchObject({ code: 0 });
    await cluster.join(host);
    lan.startAgent(host);
    await (await actor(host)).call("serve", echoPort, host === "lb1" ? lan.address : "0.0.0.0");
  }
  for (const host of lan.hosts) await lan.untilHealthy(host);
  const events = await cluster.watchConnections();
  const seen = (first: number) => eventually(async () => histories(events(), portsFrom(first, 1_000)));
  // This client is within the fabric.
  const client = await actor("near");
  const open = (ports: number[], ...end: [] | ["close"]) => client.call("open", lan.address, echoPort, ports, ...end);
  const gaps = () => events().filter((event) => event.event === "gap");

  // lb1 serves clients before it can learn from NATS that events are on.
  const earlyMs = Date.now();
  await open(portsFrom(19_000, 5), "close");
  const lateMs = Date.now();
  lan.sh("lb1", "nft delete table ip late");
  await eventually(async () => new Set(gaps().map(({ instance }) => instance))).toEqual(new Set(lan.hosts));
  const { from, to } = gaps().find(({ instance }) => instance === "lb1") ?? expect.fail();
  expect(Date.parse(from)).toBeLessThanOrEqual(earlyMs);
  expect(Date.parse(to)).toBeGreaterThanOrEqual(lateMs);

  await open(portsFrom(20_000, 200), "close");
  await seen(20_000).toEqual({ "opened closed": 200 });
  await open(portsFrom(21_000, 10));
  await client.call("ask", lan.address, echoPort, 21_500);
  await seen(21_000).toEqual({ opened: 10, found: 1 });

  lan.move("lb2");
  await client.call("end", portsFrom(21_000, 5), "close");
  await open(portsFrom(22_000, 200), "close");
  await open(portsFrom(22_500, 5));
  expect(await lan.floating("lb1", "wait", "--deadline", "1s", "--on-deadline", "cut")).toMatchObject({ code: 0 });
  await seen(21_000).toEqual({ "opened closed": 5, "opened cut": 5, "found cut": 1 });
  await seen(22_000).toEqual({ "opened closed": 200, opened: 5 });
  expect(gaps()).toHaveLength(lan.hosts.length);

  await lan.kill("agent-lb1", "SIGKILL");
  lan.startAgent("lb1");
  await eventually(async () => events().at(-1)).toMatchObject({ cause: "agent-down", instance: "lb1" });
  await lan.kill("agent-lb2", "SIGKILL");
  lan.move("lb1");
  lan.sh("lb2", "ip link set eth0 down");
  await seen(22_000).toEqual({ "opened closed": 200, "opened lost": 5 });
});
