/** A pair of the last release. test/soak/floating/floating-versions.test.ts has the one before. */
import { join } from "node:path";
import { expect, it } from "vitest";
import { handOver, resume } from "./draining.ts";
import { Lan } from "./lan.ts";
import { Traffic } from "./traffic.ts";
import { current, install, replaceAgent, upgradePairAndBack, useRelease } from "./versions.ts";

const lastRelease = useRelease("0.4.0");

it.each([
  { version: "0.4.0", family: 4, channel: "direct", hasFirewall: true, first: "lb2", second: "lb1" },
  { version: "0.4.0", family: 6, channel: "vxlan", hasFirewall: false, first: "lb1", second: "lb2" },
] as const)(
  "a pair keeps connections through an upgrade from $version and back: IP version $family, $channel, firewall $hasFirewall (Z1, Z5)",
  (row) => upgradePairAndBack(lastRelease(), row),
);

it("continues a drain of version 0.4.0 with its history, and drains to a peer of that version (Z1, Z5)", {
  timeout: 300_000,
}, async () => {
  const released = lastRelease();
  await using lan = new Lan(4);
  lan.startKeepalived("lb1", 150);
  lan.startKeepalived("lb2", 100);
  await Promise.all([install(released, lan, "lb1", "lb2", "direct"), install(released, lan, "lb2", "lb1", "direct")]);
  await lan.untilHeldBy("lb1");
  const traffic = new Traffic(lan, { from: ["far"], udp: false });
  await traffic.open("old", "lb1");
  const floating = (program: string, ...args: string[]) =>
    lan.run("lb1", program, "floating", ...args, "--directory", lan.directory("lb1"));
  const moves = async (program: string) => JSON.parse((await floating(program, "history", "--json")).stdout);
  expect((await floating(released, "drain", "--deadline", "1s")).stderr).toContain("This host stays drained");
  await traffic.open("at the peer", "lb2");
  const before = await moves(released);
  expect(before).toContainEqual(expect.objectContaining({ state: "draining", remaining: 31 }));

  await replaceAgent(lan, "lb1", current);
  expect(await moves(current)).toMatchObject(before);
  expect(await lan.listed("lb1")).toMatchObject({ drained: true, holdsHere: false, connectionsHere: 31 });
  await traffic.close("old");
  expect(await floating(current, "drain")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("31 connections kept"),
  });
  await resume(lan, "lb1");
  await lan.untilHeldBy("lb1");
  await traffic.open("new", "lb1");
  await (await handOver(lan, "lb1")).kill("SIGINT");
  await traffic.close("at the peer");

  await lan.kill("agent-lb1", "SIGTERM");
  const { stderr } = await lan.baton("lb1", "agent", "--cleanup", "--config", join(lan.directory("lb1"), "agent.yaml"));
  expect(stderr).toMatch(/this host is drained.*still drains 10.0.1.100, so the removal breaks 31 connections/s);
});
