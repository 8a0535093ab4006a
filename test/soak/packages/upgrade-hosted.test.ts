/** Secure clusters of released versions, with hosted shards and connection events. Each test continues the one before. */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from "vitest";
import type { ConnectionEvent } from "../../../src/core/api/connection-events.ts";
import type { RemapMessage } from "../../../src/core/api/remap-json.ts";
import type { ShardView } from "../../../src/core/api/views.ts";
import type { Judgement } from "../../../src/core/status/judge.ts";
import { version } from "../../../src/runtime/version.ts";
import { repositoryRoot } from "../../check/files.ts";
import { type Release, releases, unpackCheckout } from "../../support/checkout.ts";
import { untilListed } from "../../system/secure/restoring.ts";
import { TypedCluster, waitMs } from "../../system/secure/typed-cluster.ts";
import { type Reader, readerScript, startReader } from "../../system/subscribers/event-source.ts";
import { groupSize, type LoggedClients, startLoggedClients } from "./logged-clients.ts";
import { instances, quickly, UpgradedCluster } from "./upgraded-cluster.ts";

const address = "10.77.0.110";
const shards = 8;
/** All members share this machine, so its load must not count as theirs. */
const load = "loop,delay";
const settings = { BATON_SHARDS: String(shards), BATON_GOSSIP_LOAD: load, BATON_HOSTING_GOSSIP_LOAD: load };
const patiently = { timeout: waitMs, interval: 1_000 };
let resources: AsyncDisposableStack;
let cluster: TypedCluster;
let steps: UpgradedCluster;
let clients: LoggedClients;
let drain: RemapMessage;
/** It has the released library, and runs all the time. */
let follower: Reader;
/** What the subscription `audit` has read before the upgrade, and the process that continues it. */
let readBefore: readonly ConnectionEvent[];
let successor: Reader;

function subscribe(checkout: string, options: object): Reader {
  const inside = cluster.inside("vm-b", { env: { BATON_IDENTITY: cluster.at("carol.json") } });
  const args = [JSON.stringify({ address, ...options }), checkout, "json"];
  return resources.use(startReader([...inside, process.execPath, readerScript, ...args]));
}

function eventsOf({ child, lines, notices }: Reader): ConnectionEvent[] {
  expect(child.exitCode ?? 0, notices.join("\n")).toBe(0);
  return lines.map((line) => JSON.parse(line));
}

async function readStored(checkout: string, options: object): Promise<ConnectionEvent[]> {
  const reader = subscribe(checkout, { ...options, follow: false });
  await once(reader.child, "close", { signal: AbortSignal.timeout(waitMs) });
  return eventsOf(reader);
}

const followed = (): ConnectionEvent[] => eventsOf(follower);
const audited = (): ConnectionEvent[] => [...readBefore, ...eventsOf(successor)];
const idsOf = (events: readonly ConnectionEvent[]): string[] => events.map(({ id }) => id);
const gapsOf = (events: readonly ConnectionEvent[]): string[] =>
  events.flatMap((event) => (event.event === "gap" ? `${event.cause} ${event.instance}` : []));

/** Waits until the instances hold both copies of each shard, and answer from them. */
async function untilHosted(): Promise<void> {
  await untilListed<ShardView>(cluster, "c1", ["cluster", "shards"], (all) =>
    expect(all.map(({ primary, standby, complete }) => [[primary, standby].toSorted(), complete])).toEqual(
      Array(shards).fill([instances, true]),
    ),
  );
}

async function expectHealthy(everywhere: string): Promise<void> {
  const versions = async (): Promise<string[]> => {
    // The command fails unless the cluster is healthy.
    const { parts } = await steps.baton<Judgement>("status");
    return [...new Set(parts.filter(({ part }) => part !== "nats").flatMap((part) => Object.keys(part.versions)))];
  };
  await vi.waitFor(async () => expect(await versions()).toEqual([everywhere]), { ...patiently, timeout: 2 * waitMs });
}

async function expectDrain(phase: string, remaining: number): Promise<void> {
  await expect
    .poll(() => steps.baton("remaps", "show", drain.id), patiently)
    .toMatchObject({ phase, flows: { remaining, lost: 0, cut: 0 } });
}

async function startReleased(release: Release): Promise<void> {
  resources = new AsyncDisposableStack();
  const released = resources.use(await unpackCheckout(releases[release])).root;
  cluster = resources.use(await TypedCluster.create({ name: "baton-t-uphost", edge: "lan" }));
  for (const host of ["c1", ...instances]) cluster.hostVariables.set(host, settings);
  steps = new UpgradedCluster(cluster, released);
  await steps.start("--hosting");
  const identity = await cluster.done("c1", ["users", "add", "carol", "--role", "view"]);
  writeFileSync(cluster.at("carol.json"), JSON.stringify(identity), { mode: 0o600 });
  await steps.baton("addresses", "add", address, "--instance", "vm-a", "--edge", "lan");
  clients = await startLoggedClients(cluster, address, resources);
  follower = subscribe(released, { durable: "billing" });
  await untilHosted();

  await clients.hold("kept", "kept until c1", "kept until vm-a", "kept until vm-b");
  drain = await steps.baton("remap", address, "--to", "vm-b", ...quickly, "--wait", "draining");
  await clients.hold("at the target");
  await clients.start();
  await clients.pass();
  readBefore = await readStored(released, { durable: "audit" });
  await clients.pass();
  await clients.expectEvents(followed);
  await steps.fillAndBackUp();
  await expectHealthy(release);
}

afterEach(({ task }) => {
  if (task.result?.state === "fail") console.error(cluster.logEnds());
});

describe.each(["0.5.0", "0.6.0"] as const)(
  "a secure cluster of version %s with hosted shards, subscribers and open drains",
  {
    timeout: 5 * waitMs,
  },
  (release) => {
    beforeAll(() => startReleased(release), 5 * waitMs);
    afterAll(() => resources.disposeAsync());

    it("is upgraded host by host, and no connection breaks or gets a second id (T1, T2)", async () => {
      await clients.start();
      await steps.upgrade(async (host, service) => {
        if (service === "agent") await expect.poll(() => gapsOf(followed()), patiently).toContain(`agent-down ${host}`);
        await untilHosted();
        await clients.hold(`after the ${service} of ${host}`);
        if (service !== "tracker") await clients.release([`kept until ${host}`]);
        await clients.pass();
      });
      await clients.pass();
      await clients.expectEvents(followed);
      expect(gapsOf(followed())).toEqual(["agent-down vm-a", "agent-down vm-b"]);
      await expectDrain("draining", groupSize);
      await expectHealthy(version);
    });

    it("has kept its events, and both subscribers continue exactly where they were (T6)", async () => {
      const stored = await readStored(repositoryRoot, { from: "all" });
      expect(readBefore.length).toBeGreaterThan(0);
      successor = subscribe(repositoryRoot, { durable: "audit" });
      await expect.poll(audited, patiently).toEqual(stored);
      expect(idsOf(followed())).toEqual(idsOf(stored));
    });

    it("gets the released version's backup restored, and tells its subscribers that the history is lost (Y1, Y2, T7)", async () => {
      await steps.restore(async () => {
        await clients.hold("without a control host");
        await clients.start();
        await clients.pass();
      });
      await untilHosted();
      await expectDrain("draining", groupSize);
      for (const read of [followed, audited]) {
        await clients.expectEvents(read);
        await expect.poll(() => gapsOf(read()).join(), patiently).toContain("stream-lost");
      }
    });

    it("completes the drains, and ends each connection under its first id (T2)", async () => {
      await clients.release();
      await steps.endRampAndCordon();
      await expectDrain("completed", 0);
      for (const read of [followed, audited]) await clients.expectEvents(read);
      const kept = audited().filter((event) => event.event === "closed" && event.remap === drain.id);
      expect(kept).toHaveLength(4 * groupSize);
      await expectHealthy(version);
    });
  },
);
