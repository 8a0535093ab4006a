/** A ramp up and down under many connections, while the leader and both agents are killed; shares behind each edge. */
import { expect, it } from "vitest";
import type { Visit } from "../../../services/lab/traffic/protocol.ts";
import { hasEnded } from "../../../src/core/api/goal.ts";
import { until } from "../../system/lab-fixture.ts";
import { OperatedLab } from "../../system/operated-lab.ts";
import { inFull } from "../extent.ts";

const connections = 10_000;
/** With so many, chance alone moves a share of 50 % by more than 3 points less than once in 10,000 runs. */
const sampled = 7_000;

it("a ramp from 0 to 100 % and back breaks no connection, and keeps the ordered share (D40)", {
  timeout: 900_000,
}, async () => {
  await using lab = await OperatedLab.start("ramp", { coordinators: 2 });
  const [holder, visitor] = [lab.fixture.client(), lab.fixture.client()];
  const groups = [];
  for (let opened = 0; opened < connections; opened += 500) groups.push((await lab.open(holder, 500)).group);
  await holder.open({ group: "pushed", kind: "push", to: lab.address, count: 20, intervalMs: 100 });
  await visitor.visit(lab.address, 4);
  const { id } = await lab.fixture.remap("vm-b", "draining", "--ramp", "100s", "--check", "tcp:7000");

  const shareNow = async () => (await lab.calls.getRemap(id)).policy.sharePercent ?? 100;
  const untilShare = (what: string, is: (percent: number) => boolean) =>
    until(what, 300_000, async () => is(await shareNow()));
  const visits = async () => (await visitor.report({ group: "none" })).visits;
  const shareOf = (some: readonly Visit[]) =>
    (100 * some.filter(({ server }) => server === "vm-b").length) / some.length;
  /** The target never learns the end of connections that close while an agent is down. Their ports may lead to the source. */
  const unreported = new Set<number | undefined>();
  const expectShare = async (percent: number, count: number) => {
    await lab.calls.setShare(id, percent);
    // The order is in the kernel when the counts that follow it have come back.
    const accepted = (await lab.calls.getRemap(id)).sides ?? { source: { accepted: 0 }, target: { accepted: 0 } };
    const sum = (sides = accepted) => sides.source.accepted + sides.target.accepted;
    await lab.remapWhere(id, "counts further connections", ({ sides }) => sum(sides) > sum() + 500);
    const first = (await visits()).length;
    await expect
      .poll(async () => (await visits()).length, { timeout: 300_000, interval: 2_000 })
      .toBeGreaterThan(first + count);
    const sample = (await visits()).slice(first);
    const measured = shareOf(sample.filter(({ localPort }) => !unreported.has(localPort)));
    console.log(
      `ordered ${percent} %, measured ${measured.toFixed(1)} %; of all ports ${shareOf(sample).toFixed(1)} %`,
    );
    expect(Math.abs(measured - percent)).toBeLessThanOrEqual(3);
  };
  const killAll = async (steps: readonly ((percent: number) => boolean)[]) => {
    for (const [index, host] of ["leader", "vm-a", "vm-b"].entries()) {
      await untilShare(`the share at which ${host} is killed`, steps[index] ?? (() => true));
      const first = (await visits()).length;
      await lab.restart(host === "leader" ? await lab.leader() : host);
      if (host !== "leader") for (const { localPort } of (await visits()).slice(first)) unreported.add(localPort);
      groups.push((await lab.open(holder, 100)).group);
    }
  };

  await killAll([(percent) => percent >= 5, (percent) => percent >= 15, (percent) => percent >= 30]);
  await untilShare("the end of the ramp", (percent) => percent === 100);
  await expectShare(100, 500);
  await lab.calls.setShare(id, 50, { rampMs: 50_000 });
  await killAll([(percent) => percent <= 95, (percent) => percent <= 85, (percent) => percent <= 70]);
  await untilShare("the end of the ramp", (percent) => percent === 50);
  await expectShare(50, sampled);
  await lab.calls.setShare(id, 10, { rampMs: 10_000 });
  await untilShare("the end of the ramp", (percent) => percent === 10);
  await expectShare(10, sampled / 2);
  await lab.calls.setShare(id, 0, { rampMs: 3_000 });
  await untilShare("the end of the ramp", (percent) => percent === 0);
  await expectShare(0, 500);

  expect((await visitor.rest()).filter(({ failure }) => failure !== undefined)).toEqual([]);
  await lab.calls.setShare(id, 100);
  for (const group of [...groups, "pushed"]) {
    if (group !== "pushed") expect((await holder.ping(group))[0]?.failures).toEqual({});
    expect((await holder.close(group))[0]?.failures).toEqual({});
  }
  expect(await lab.remapWhere(id, "ends", hasEnded)).toMatchObject({
    outcome: "completed",
    flows: { cut: 0, lost: 0 },
  });
});

it.each([
  ...inFull({ edge: "lan", family: "ipv4" }, { edge: "gateways", family: "ipv6" }),
  { edge: "lan", family: "ipv6" },
  { edge: "bgp", family: "ipv4" },
  { edge: "cloud", family: "ipv4" },
] as const)("a share works with edge $edge and $family (D40)", { timeout: 300_000 }, async (options) => {
  await using lab = await OperatedLab.start("share-edge", options);
  const client = lab.fixture.client();
  const old = await lab.open(client, 10);
  const { id } = await lab.fixture.remap("vm-b", "draining", "--share", "25%", "--check", "tcp:7000");
  const shared = await lab.open(client, 400);
  expect(shared.servers["vm-b"]).toSatisfy((count: number) => count > 60 && count < 140);
  await lab.calls.setShare(id, 100);
  for (const { group } of [old, shared]) {
    expect((await client.ping(group))[0]?.failures).toEqual({});
    await client.close(group);
  }
  expect(await lab.remapWhere(id, "ends", hasEnded)).toMatchObject({ outcome: "completed" });
});
