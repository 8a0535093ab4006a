/** Secure clusters of released versions, with hosted shards and connection events. Each test continues the one before. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import type { ConnectionEvent } from "../../../src/core/api/connection-events.ts";
import type { RemapMessage } from "../../../src/core/api/remap-json.ts";
import { version } from "../../../src/runtime/version.ts";
import { repositoryRoot } from "../../check/files.ts";
import type { Release } from "../../support/checkout.ts";
import { waitMs } from "../../system/secure/typed-cluster.ts";
import type { Reader } from "../../system/subscribers/event-source.ts";
import { eventsOf, gapsOf, type HostedCluster, idsOf, patiently, startHosted } from "./hosted-cluster.ts";
import { groupSize, type LoggedClients, startLoggedClients } from "./logged-clients.ts";
import { quickly, type UpgradedCluster } from "./upgraded-cluster.ts";

const address = "10.77.0.110";
let resources: AsyncDisposableStack;
let hosted: HostedCluster;
let steps: UpgradedCluster;
let clients: LoggedClients;
let drain: RemapMessage;
/** It has the released library, and runs all the time. */
let follower: Reader;
/** What the subscription `audit` has read before the upgrade, and the process that continues it. */
let readBefore: readonly ConnectionEvent[];
let successor: Reader;

const followed = (): ConnectionEvent[] => eventsOf(follower);
const audited = (): ConnectionEvent[] => [...readBefore, ...eventsOf(successor)];
async function expectDrain(phase: string, remaining: number): Promise<void> {
  await expect
    .poll(() => steps.baton("remaps", "show", drain.id), patiently)
    .toMatchObject({ phase, flows: { remaining, lost: 0, cut: 0 } });
}

async function startReleased(release: Release): Promise<void> {
  resources = new AsyncDisposableStack();
  hosted = await startHosted(release, { name: "baton-t-uphost" }, resources);
  const { cluster, released } = hosted;
  steps = hosted.steps;
  await steps.baton("addresses", "add", address, "--instance", "vm-a", "--edge", "lan");
  clients = await startLoggedClients(cluster, [address], resources);
  follower = hosted.subscribe(released, { address, durable: "billing" });
  await hosted.untilHosted();

  await clients.hold("kept", "kept until c1", "kept until vm-a", "kept until vm-b");
  drain = await steps.baton("remap", address, "--to", "vm-b", ...quickly, "--wait", "draining");
  await clients.hold("at the target");
  await clients.start();
  await clients.pass();
  readBefore = await hosted.readStored(released, { address, durable: "audit" });
  await clients.pass();
  await clients.expectEvents(followed);
  await steps.fillAndBackUp();
  await hosted.expectHealthy(release);
}

afterEach(({ task }) => {
  if (task.result?.state === "fail") console.error(hosted.cluster.logEnds());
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
        await hosted.untilHosted();
        await clients.hold(`after the ${service} of ${host}`);
        if (service !== "tracker") await clients.release([`kept until ${host}`]);
        await clients.pass();
      });
      await clients.pass();
      await clients.expectEvents(followed);
      expect(gapsOf(followed())).toEqual(["agent-down vm-a", "agent-down vm-b"]);
      await expectDrain("draining", groupSize);
      await hosted.expectHealthy(version);
    });

    it("has kept its events, and both subscribers continue exactly where they were (T6)", async () => {
      const stored = await hosted.readStored(repositoryRoot, { address, from: "all" });
      expect(readBefore.length).toBeGreaterThan(0);
      successor = hosted.subscribe(repositoryRoot, { address, durable: "audit" });
      await expect.poll(audited, patiently).toEqual(stored);
      expect(idsOf(followed())).toEqual(idsOf(stored));
    });

    it("gets the released version's backup restored, and tells its subscribers that the history is lost (Y1, Y2, T7)", async () => {
      await steps.restore(async () => {
        await clients.hold("without a control host");
        await clients.start();
        await clients.pass();
      });
      await hosted.untilHosted();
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
      await hosted.expectHealthy(version);
    });
  },
);
