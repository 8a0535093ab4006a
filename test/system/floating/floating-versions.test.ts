/** A pair whose agents change between a released version and this one, under live connections. */
import { join } from "node:path";
import { beforeAll, describe, expect, it } from "vitest";
import { DrainRequestFile } from "../../../src/floating/planned/drain-request.ts";
import { repositoryRoot } from "../../check/files.ts";
import { unpackCheckout } from "../../support/checkout.ts";
import { until } from "../lab-fixture.ts";
import { handOver, resume } from "./draining.ts";
import { Lan } from "./lan.ts";
import { configOf, untilReadiness } from "./readiness.ts";
import { withinMs } from "./site.ts";
import { Traffic } from "./traffic.ts";

const current = join(repositoryRoot, "bin/baton");
const programs = { "0.3.0": "", "0.4.0": "" };

for (const [version, commit] of [
  ["0.3.0", "6a57899"],
  ["0.4.0", "8daa5462"],
] as const)
  beforeAll(async () => {
    const checkout = await unpackCheckout(commit);
    programs[version] = join(checkout.root, "bin/baton");
    return () => checkout[Symbol.dispose]();
  }, 300_000);

async function install(released: string, lan: Lan, host: string, peer: string, channel: string): Promise<void> {
  const options = ["--peer", lan.own(peer), "--channel", channel, "--directory", lan.directory(host)];
  expect(await lan.run(host, released, "floating", "add", lan.address, ...options)).toMatchObject({ code: 0 });
  lan.startAgent(host, released);
  await lan.serve(host, { bound: true });
  await lan.untilHealthy(host);
}

async function replaceAgent(lan: Lan, host: string, program: string): Promise<void> {
  await lan.kill(`agent-${host}`, "SIGTERM");
  const earlier = lan.log(`agent-${host}`).length;
  lan.startAgent(host, program);
  await expect.poll(() => lan.log(`agent-${host}`).slice(earlier), { timeout: withinMs }).toContain("agent started");
  // The released versions lack this set.
  expect(lan.sh(host, "nft --terse list sets").includes("set screened ")).toBe(program === current);
  await Promise.all(lan.hosts.map((each) => lan.untilHealthy(each)));
}

describe("a pair with a released version", { timeout: 300_000 }, () => {
  it.each([
    { version: "0.3.0", family: 4, channel: "direct", hasFirewall: true, first: "lb1", second: "lb2" },
    { version: "0.3.0", family: 6, channel: "direct", hasFirewall: false, first: "lb2", second: "lb1" },
    { version: "0.3.0", family: 4, channel: "vxlan", hasFirewall: false, first: "lb2", second: "lb1" },
    { version: "0.4.0", family: 4, channel: "direct", hasFirewall: true, first: "lb2", second: "lb1" },
    { version: "0.4.0", family: 6, channel: "vxlan", hasFirewall: false, first: "lb1", second: "lb2" },
  ] as const)(
    "keeps connections through an upgrade from $version and back: IP version $family, $channel, firewall $hasFirewall (Z1, Z5)",
    async ({ version, family, channel, hasFirewall, first, second }) => {
      const released = programs[version];
      await using lan = new Lan(family);
      lan.move("lb1");
      if (hasFirewall) for (const host of lan.hosts) lan.firewall(host);
      await Promise.all([install(released, lan, "lb1", "lb2", channel), install(released, lan, "lb2", "lb1", channel)]);
      const traffic = new Traffic(lan, { from: ["far"] });
      const groups: string[] = [];
      const moveTo = async (holder: string): Promise<void> => {
        lan.move(holder);
        const other = holder === first ? second : first;
        await until("the holder's report", withinMs, async () => (await lan.listed(other)).peers[0]?.role === "holder");
        const group = `move ${groups.length}`;
        groups.push(group);
        await traffic.open(group, holder);
      };
      const change = async (host: string, program: string): Promise<void> => {
        await replaceAgent(lan, host, program);
        await traffic.expectProgress();
      };

      await moveTo("lb1");
      await moveTo("lb2");
      await change(first, current);
      new DrainRequestFile(configOf(lan, first)).announce({ held: [], services: [] });
      await untilReadiness(lan, first, {
        isPrepared: true,
        peers: [{ isOlder: version === "0.3.0", isPrepared: true, wantsToDrain: false }],
      });
      new DrainRequestFile(configOf(lan, first)).withdraw();
      await moveTo("lb1");
      await moveTo("lb2");
      await change(second, current);
      await change(first, released);
      await change(second, released);
      await moveTo("lb1");
      for (const group of groups) await traffic.close(group);
    },
  );
});

it("continues a drain of version 0.4.0 with its history, and drains to a peer of that version (Z1, Z5)", {
  timeout: 300_000,
}, async () => {
  const released = programs["0.4.0"];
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
