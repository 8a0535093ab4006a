/**
 * A secure cluster of the last release in the middle of its maintenance: vm-d is drained, vm-a still has connections of three
 * addresses, and vm-b and vm-c host the shards. It has standbys, a reusable token and an event that is set aside.
 * Each test continues the one before.
 */
import { once } from "node:events";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from "vitest";
import type { ConnectionEvent } from "../../../src/core/api/connection-events.ts";
import type { RemapMessage } from "../../../src/core/api/remap-json.ts";
import { version } from "../../../src/runtime/version.ts";
import { repositoryRoot } from "../../check/files.ts";
import { lastRelease } from "../../support/checkout.ts";
import { backUp, restore, untilListed } from "../../system/secure/restoring.ts";
import { waitMs } from "../../system/secure/typed-cluster.ts";
import { type Reader, startReader } from "../../system/subscribers/event-source.ts";
import { eventsOf, gapsOf, type HostedCluster, idsOf, patiently, startHosted } from "./hosted-cluster.ts";
import { groupSize, type LoggedClients, startLoggedClients } from "./logged-clients.ts";

const ofDraining = ["10.77.0.110", "10.77.0.111", "10.77.0.112"];
const ofDrained = "10.77.0.113";
const addresses = [...ofDraining, ofDrained];
const shardHosts = ["vm-b", "vm-c"];
const shared = { durable: "audit", shared: true };
const failing = { durable: "orders", shared: true, from: "all" };
/** It has no connections, and a failover moves it. */
const covered = "10.77.0.114";
const resources = new AsyncDisposableStack();
let hosted: HostedCluster;
let clients: LoggedClients;
let remaps: readonly RemapMessage[];
let backup: string;
let token: { id: string; command: string };
let setAsideId: string | undefined;
/** It gets the events in their order, which the comparison with the clients' log needs. */
let follower: Reader;
/** All processes that have read the shared subscription. */
const replicas: Reader[] = [];

/** The clients have lost nothing, and the replicas together have each event of their connections. */
async function expectNothingLost(): Promise<void> {
  await clients.expectEvents(() => eventsOf(follower));
  const distinct = (events: readonly ConnectionEvent[]): string[] =>
    [...new Set([...idsOf(events.filter(({ event }) => event !== "gap")), ...gapsOf(events)])].sort();
  await vi.waitFor(() => expect(distinct(replicas.flatMap(eventsOf))).toEqual(distinct(eventsOf(follower))), patiently);
}

/** `instances`: for each address, the one that must serve its new connections. */
async function expectServedBy(...instances: string[]): Promise<void> {
  const sinceMs = Date.now();
  await clients.start();
  await clients.pass();
  await expectNothingLost();
  expect(addresses.map((address) => clients.servers(address, sinceMs))).toEqual(instances.map((one) => [one]));
}

async function expectCordoned(...names: string[]): Promise<void> {
  const all = await hosted.steps.baton<{ name: string; cordoned?: boolean }[]>("instances");
  expect(all.filter(({ cordoned }) => cordoned).map(({ name }) => name)).toEqual(names);
}

async function expectStandbyAndToken(): Promise<void> {
  const mapping = { address: covered, instance: "vm-c", standbys: ["vm-b"] };
  expect(await hosted.steps.baton("addresses")).toContainEqual(expect.objectContaining(mapping));
  expect(await hosted.steps.baton("nodes", "tokens")).toMatchObject([{ id: token.id, prefix: "web-", limit: 3 }]);
}

async function expectRemaps(phase: string, remaining: number): Promise<void> {
  const wanted = { phase, flows: { remaining, lost: 0, cut: 0 } };
  for (const { id } of remaps)
    await vi.waitFor(
      async () => expect(await hosted.steps.baton("remaps", "show", id)).toMatchObject(wanted),
      patiently,
    );
}

/** Types the command once, while short connections pass. */
async function typeUnderTraffic(...args: string[]): Promise<unknown> {
  await clients.start();
  const result = await hosted.cluster.done("c1", args);
  await expectNothingLost();
  return result;
}

/** The operator leaves the command with Ctrl-C when the addresses have moved. */
async function beginDrain(): Promise<void> {
  const { cluster, released } = hosted;
  const words = [join(released, "bin/baton"), "drain", "vm-a", "--to", "vm-b"];
  await using command = startReader([...cluster.inside("c1"), ...words]);
  await untilListed<RemapMessage>(cluster, "c1", ["remaps", "--open"], (open) => {
    expect(
      open.map(({ phase }) => phase),
      command.notices.join("\n"),
    ).toEqual(ofDraining.map(() => "draining"));
    remaps = open;
  });
  command.child.kill("SIGINT");
  await once(command.child, "close", { signal: AbortSignal.timeout(waitMs) });
}

beforeAll(async () => {
  hosted = await startHosted(lastRelease, { name: "baton-t-updrain", instances: 4, controlHosts: 2 }, resources);
  const { cluster, steps, released } = hosted;
  for (const address of addresses)
    await steps.baton(
      "addresses",
      "add",
      address,
      "--instance",
      address === ofDrained ? "vm-d" : "vm-a",
      "--edge",
      "lan",
    );
  const typeReleased = <T>(...args: string[]) => cluster.eventually<T>("c1", args);
  await typeReleased("addresses", "add", covered, "--instance", "vm-c", "--edge", "lan");
  await typeReleased("addresses", "set", covered, "--standby", "vm-b");
  token = await typeReleased("nodes", "add-token", "web-", "--limit", "3");
  clients = await startLoggedClients(cluster, addresses, resources);
  follower = hosted.subscribe(released, { durable: "billing" });
  replicas.push(hosted.subscribe(released, shared), hosted.subscribe(released, shared));
  await vi.waitFor(async () => expect(await hosted.subscriptions()).toHaveLength(2), patiently);

  expect(await typeUnderTraffic("drain", "vm-d", "--to", "vm-c")).toMatchObject({ free: true });
  await clients.hold("kept", "kept until vm-a");
  await beginDrain();
  await clients.hold("at the targets");
  await hosted.untilHosted(shardHosts);
  await expectRemaps("draining", 2 * groupSize);
  await expectServedBy("vm-b", "vm-b", "vm-b", "vm-c");
  setAsideId = await hosted.setFirstAside(failing);
  backup = await backUp(cluster, "c1");
  await hosted.expectHealthy(lastRelease);
}, 8 * waitMs);

afterEach(({ task }) => {
  if (task.result?.state === "fail") console.error(hosted.cluster.logEnds());
});

afterAll(() => resources.disposeAsync());

describe(`a secure cluster of version ${lastRelease} with a drained host and an open drain`, {
  timeout: 5 * waitMs,
}, () => {
  it("is upgraded host by host, and loses no connection and no event of a shared subscription (T1, T2)", async () => {
    await clients.start();
    await hosted.steps.replaceServices(async (host, service) => {
      if (service === "coordinator") {
        // From here on, the libraries of both versions share the subscription.
        await replicas[0]?.[Symbol.asyncDispose]();
        replicas.push(hosted.subscribe(repositoryRoot, shared));
      }
      await hosted.untilHosted(shardHosts);
      await clients.hold(`after the ${service} of ${host}`);
      await clients.release([`kept until ${host}`]);
      await clients.pass();
    });
    await clients.pass();
    await expectNothingLost();
    for (const replica of replicas) expect(eventsOf(replica)).not.toEqual([]);
    expect(gapsOf(eventsOf(follower)).filter((gap) => !gap.startsWith("agent-down"))).toEqual([]);
    await hosted.expectHealthy(version);
  });

  it("keeps both hosts drained, and the drain open", async () => {
    await expectCordoned("vm-a", "vm-d");
    await expectRemaps("draining", groupSize);
    await expectServedBy("vm-b", "vm-b", "vm-b", "vm-c");
  });

  it("keeps the standby, the token and the event that is set aside, and delivers that event again", async () => {
    await expectStandbyAndToken();
    const failedEvents = [{ state: "set-aside", reason: "no such customer" }];
    expect(await hosted.subscriptions("show", "orders")).toMatchObject(failedEvents);
    await hosted.subscriptions("redeliver", "orders", "--all");
    await using reader = hosted.subscribe(repositoryRoot, failing);
    await expect.poll(() => idsOf(eventsOf(reader)), patiently).toContain(setAsideId);
  });

  it("resumes the host that the released version has drained", async () => {
    expect(await typeUnderTraffic("resume", "vm-d")).toMatchObject({ resumed: true });
    await expectCordoned("vm-a");
    await expectServedBy("vm-b", "vm-b", "vm-b", "vm-d");
  });

  it("gets the released version's backup restored, with the open drain (Y1, Y2)", async () => {
    await hosted.cluster.replace("c1");
    await restore(hosted.cluster, "c1", backup);
    await hosted.steps.untilConnected();
    await expectRemaps("draining", groupSize);
    for (const readers of [[follower], replicas])
      await expect.poll(() => gapsOf(readers.flatMap(eventsOf)).join(), patiently).toContain("stream-lost");
    await expectServedBy("vm-b", "vm-b", "vm-b", "vm-d");
    await expectStandbyAndToken();
    // The instances know newer epochs than the backup, and only a coordinator may store one.
    expect(hosted.cluster.log("c1", "nats")).not.toMatch(/Publish Violation.*epoch/);
    // The backup is older than the resume. docs/runbook.md tells the operator to repeat it.
    await expectCordoned("vm-a", "vm-d");
    expect(await typeUnderTraffic("resume", "vm-d")).toMatchObject({ resumed: true });
  });

  it("completes the open drain, and brings all its addresses back", async () => {
    await clients.release(["kept"]);
    expect(await typeUnderTraffic("drain", "vm-a")).toMatchObject({ free: true });
    await expectRemaps("completed", 0);
    expect(await typeUnderTraffic("resume", "vm-a")).toMatchObject({ resumed: true });
    await expectCordoned();
    await clients.release();
    await expectServedBy("vm-a", "vm-a", "vm-a", "vm-d");
    await hosted.expectHealthy(version);
  });

  it("admits a host with the released version's token, and fails over to the released version's standby", async () => {
    const { cluster, steps } = hosted;
    // The spare control host is empty.
    await cluster.join("c2", `${token.command} --name web-a`);
    await steps.untilConnected(["web-a"]);
    await cluster.powerOff("vm-c");
    const mapping = expect.objectContaining({ address: covered, instance: "vm-b" });
    await expect.poll(() => steps.baton("addresses"), patiently).toContainEqual(mapping);
    await cluster.connect("after the failover", covered);
    await cluster.expectAlive("after the failover", "vm-b");
  });
});
