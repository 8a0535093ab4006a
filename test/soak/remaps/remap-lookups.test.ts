/**
 * How a remap depends on the trackers: they are paused, they receive all events late, or they are the target's only
 * source of information (SPEC R12, O6, D1).
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setInterval } from "node:timers/promises";
import { expect, it } from "vitest";
import type { RemapJson } from "../../../services/lab/demo/baton.ts";
import { readCardWatch, startCardWatch } from "../../../services/lab/demo/watch.ts";
import { serviceOf, untilReady } from "../../../services/lab/lab.ts";
import { pauseService, resumeService, startService, stopService } from "../../../services/lab/services.ts";
import type { Client } from "../../../services/lab/traffic/driver.ts";
import { shardOf } from "../../../src/core/flow/shard.ts";
import { ip } from "../../support/flows.ts";
import { none } from "../../support/none.ts";
import { setEntries } from "../../system/kernel-state.ts";
import { LabFixture, publicAddress, until } from "../../system/lab-fixture.ts";

const caseMs = 120_000;
const actMs = 30_000;
const shards = 32;
const count = 20;
/** Time that a node has before the flip. */
const preparingMs = 4_000;
/** Longer than the remap would wait for a node. */
const stoppedMs = 5_000;

const natsAddress = "10.77.0.21";
const natsPort = 4222;
const lateNatsPort = 4223;
const lateMs = 2_000;
/** A snapshot has several messages, and each arrives 2 s after the previous one. */
const patientMs = 60_000;

/** Preloaded into all services, but only agents have the holder's rules. */
const swappedRules = join(import.meta.dirname, "../../system/lookups/swap-rules.ts");

const perWave = 5;
/**
 * Without this pause, a fast machine opens so many connections that their snapshot takes too long: its messages arrive
 * 2 s apart.
 */
const wavePaceMs = 100;
const nothingLost = { privateSource: 0, resets: 0 };

it(
  "a remap stays in preparing while every tracker is paused, names the shards, and continues when they resume (R12)",
  async () => {
    const environment = { BATON_BOUNDS_PREPARING_MS: String(preparingMs) };
    await using fixture = await LabFixture.start("stopped", { trackers: 2 }, environment);
    const client = fixture.client();
    await client.open({ group: "old", kind: "push", to: publicAddress, count, intervalMs: 20 });
    await client.open({ group: "old", kind: "echo", to: publicAddress, count });
    await startCardWatch(fixture.namespace("client1"), "10.77.0.0/24");
    const trackers = ["tracker1", "tracker2"].map((name) => serviceOf(fixture.lab, name));
    for (const tracker of trackers) await pauseService(fixture.lab, tracker, AbortSignal.timeout(actMs));

    const { id } = await fixture.remap("vm-b", "no");
    const shard = shardOf(ip(publicAddress), shards);
    const namesShard = ({ waitingFor }: RemapJson) =>
      waitingFor.some(({ node, what }) => node === "tracker" && what.includes(`shard ${shard}`));
    await fixture.follow(id, namesShard);
    await until("the remap to have waited for longer than it would for a node", stoppedMs + actMs, async () => {
      const remap = await fixture.show(id);
      expect(remap).toMatchObject({ phase: "preparing", waitingFor: [{ node: "tracker" }] });
      expect(remap.waitingFor[0]?.what).toContain(`shard ${shard}`);
      return Date.now() - Date.parse(String(remap.waitingFor[0]?.since)) > stoppedMs;
    });
    await expectAllAt(client, "old", ["vm-a"]);

    for (const tracker of trackers) resumeService(fixture.lab, tracker);
    await fixture.follow(id, ({ phase }) => phase === "draining");
    await expectAllAt(client, "old", ["vm-a"]);
    expect(await readCardWatch(fixture.namespace("client1"))).toEqual(nothingLost);
  },
  caseMs,
);

it(
  "a remap sends no packet to the wrong instance when everything that agents publish arrives 2 s late (O6)",
  async () => {
    await using fixture = await LabFixture.start("late", {}, { BATON_BOUNDS_PREPARING_MS: String(patientMs) });
    using _ = await delayWrites(fixture);
    const client = fixture.client();
    await startCardWatch(fixture.namespace("client1"), "10.77.0.0/24");
    await client.open({ group: "old", kind: "push", to: publicAddress, count, intervalMs: 20 });
    await client.open({ group: "old", kind: "echo", to: publicAddress, count });
    await until("the first snapshots to complete", actMs, async () => {
      const { json } = await fixture.baton("flows", publicAddress);
      return json.flat().length >= 2 * count;
    });
    const { id } = await remapWhileOpening(fixture, client, patientMs, "--unknown", "reset");
    await expectAllAt(client, "early", ["vm-a", "vm-b"]);
    const settled = await fixture.follow(id, ({ phase }) => phase === "draining");
    await expectAllAt(client, "late", ["vm-a", "vm-b"]);
    await expectAllAt(client, "old", ["vm-a"]);
    const { switching, draining } = settled.phaseAt;
    expect(Date.parse(String(draining)) - Date.parse(String(switching))).toBeGreaterThanOrEqual(lateMs);
    expect(await readCardWatch(fixture.namespace("client1"))).toEqual(nothingLost);
  },
  caseMs,
);

it(
  "a remap keeps every flow with the trackers' answers alone, if the kernel learns no flows and drops unknown packets (D1)",
  async () => {
    await using fixture = await LabFixture.start("answers", {}, { NODE_OPTIONS: `--import ${swappedRules}` });
    const client = fixture.client();
    await client.open({ group: "old", kind: "push", to: publicAddress, count, intervalMs: 20 });
    await client.open({ group: "old", kind: "echo", to: publicAddress, count });
    await startCardWatch(fixture.namespace("client1"), "10.77.0.0/24");
    const { id } = await remapWhileOpening(fixture, client, actMs);
    await expectAllAt(client, "early", ["vm-a", "vm-b"]);
    await fixture.follow(id, ({ phase }) => phase === "draining");
    await expectAllAt(client, "late", ["vm-a", "vm-b"]);
    await expectAllAt(client, "old", ["vm-a"]);
    const entries = [...(await setEntries(fixture, "vm-b"))];
    const inSets = (kind: string) =>
      entries.filter(([name]) => name.startsWith(`${kind}_`)).reduce((sum, [, size]) => sum + size, 0);
    expect(inSets("learnt")).toBe(0);
    expect(inSets("follow")).toBeGreaterThanOrEqual(2 * count);
    expect(await readCardWatch(fixture.namespace("client1"))).toEqual(nothingLost);
  },
  caseMs,
);

/** Opens connections of the groups "early" and "late" from before the remap until just after its switch. */
async function remapWhileOpening(
  fixture: LabFixture,
  client: Client,
  withinMs: number,
  ...options: readonly string[]
): Promise<RemapJson> {
  const openWave = async (): Promise<void> => {
    for (const group of ["early", "late"])
      await client.open({ group, kind: "echo", to: publicAddress, count: perWave });
  };
  await openWave();
  const switched = fixture
    .remap("vm-b", "no", ...options)
    .then(({ id }) => fixture.follow(id, ({ phaseAt }) => phaseAt["switching"] !== undefined, withinMs));
  let over = false;
  void Promise.allSettled([switched]).then(() => {
    over = true;
  });
  for await (const _ of setInterval(wavePaceMs)) {
    if (over) break;
    await openWave();
  }
  const remap = await switched;
  await openWave();
  return remap;
}

/** Checks that every connection still works, and that these instances serve them. */
async function expectAllAt(client: Client, group: string, servers: readonly string[]): Promise<void> {
  const kinds = (await client.ping(group)).filter((kind) => kind.group === group);
  for (const kind of kinds) expect(kind).toMatchObject({ states: { open: kind.count }, failures: none });
  const found = new Set(kinds.flatMap((kind) => Object.keys(kind.servers)));
  expect([...found].sort()).toEqual(servers);
}

/** Lets all agents reach NATS through a proxy that delays what they send. */
async function delayWrites(fixture: LabFixture): Promise<Disposable> {
  const script = join(import.meta.dirname, "../../system/lookups/delayed-writes.script.ts");
  const [program = "", ...inside] = fixture.inside("nats1");
  const numbers = [lateNatsPort, natsPort, lateMs].map(String);
  const proxy = spawn(program, [...inside, process.execPath, script, natsAddress, ...numbers]);
  await once(proxy.stdout, "data");
  const agents = fixture.lab.plan.services.filter(({ kind }) => kind === "agent");
  for (const agent of agents) {
    const file = fixture.lab.directory.config(agent.name);
    const direct = `${natsAddress}:${natsPort}`;
    writeFileSync(file, readFileSync(file, "utf8").replaceAll(direct, `${natsAddress}:${lateNatsPort}`));
    await stopService(fixture.lab, agent, AbortSignal.timeout(actMs));
    startService(fixture.lab, agent);
  }
  await untilReady(fixture.lab, fixture.lab.plan.services, AbortSignal.timeout(actMs));
  return { [Symbol.dispose]: () => void proxy.kill("SIGKILL") };
}
