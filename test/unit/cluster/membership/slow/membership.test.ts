import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { Registry } from "prom-client";
import { describe, expect, it } from "vitest";
import { type GossipConfig, lanConfig } from "../../../../../src/cluster/gossip/config.ts";
import { gossipField } from "../../../../../src/cluster/membership/config.ts";
import { ClusterMembership, type MembershipChange } from "../../../../../src/cluster/membership/membership.ts";
import { createLog } from "../../../../../src/runtime/log.ts";
import { waitFor } from "../../../../../src/runtime/retry.ts";
import { ServiceError } from "../../../../../src/runtime/service-error.ts";

/** Faster than the defaults, because these tests wait in real time. */
const config: GossipConfig = {
  ...lanConfig,
  probeIntervalMs: 100,
  probeTimeoutMs: 50,
  gossipIntervalMs: 10,
  pushPullIntervalMs: 300,
  reconnectIntervalMs: 100,
  streamTimeoutMs: 500,
  reclaimMs: 500,
  loadIntervalMs: 1_500,
};
const log = createLog({ service: "test", name: "test", level: "error" });
const key = Buffer.alloc(32, 1).toString("base64");

interface MemberOptions {
  readonly seeds?: readonly string[];
  readonly resolve?: (host: string) => Promise<readonly string[]>;
  readonly [setting: string]: unknown;
}

async function join(name: string, options: MemberOptions = {}): Promise<ClusterMembership> {
  const member = await open(name, options);
  member.join();
  return member;
}

function open(
  name: string,
  { resolve, ...section }: MemberOptions = {},
  loadElsewhere: () => number = () => 0,
): Promise<ClusterMembership> {
  const parsed = gossipField.parse(section);
  return ClusterMembership.open({
    name,
    roles: ["tracker"],
    services: { grpc: `${name}:7410` },
    section: parsed,
    log,
    config,
    loadElsewhere,
    ...(resolve && { resolve }),
  });
}

/** Starts a member in a separate process, so that it can crash. */
async function startMember(name: string, seed: string): Promise<ChildProcess> {
  const child = spawn(process.execPath, ["test/system/gossip-member.ts", name, "baton", seed], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  await once(child.stdout, "data");
  return child;
}

const soon = (what: string, condition: () => boolean): Promise<boolean> =>
  waitFor(condition, { signal: AbortSignal.timeout(20_000), timeoutMs: 15_000, what });
const stateAt = (at: ClusterMembership, name: string): string | undefined =>
  at.members().find((member) => member.name === name)?.state;
const portOf = (member: ClusterMembership): string => member.self.gossip.split(":")[1] ?? "";

describe("the cluster membership", () => {
  it("contains the services and the capacity of each member, and at first only this one", async () => {
    await using one = await join("one", { labels: { zone: "a" } });
    expect(one.members()).toEqual([one.self]);
    expect(one.self).toMatchObject({ name: "one", roles: ["tracker"], state: "alive", labels: { zone: "a" } });
    await using two = await join("two", { seeds: [one.self.gossip] });
    await soon("both to see each other", () => stateAt(one, "two") === "alive" && stateAt(two, "one") === "alive");
    expect(two.members().find(({ name }) => name === "one")).toMatchObject({
      services: { grpc: "one:7410" },
      labels: { zone: "a" },
      characteristics: { cpus: expect.any(Number), memoryMiB: expect.any(Number) },
      gossip: one.self.gossip,
    });
    for (const { characteristics } of two.members()) expect(characteristics?.memoryMiB).toBeGreaterThan(64);
  });

  it("joins through any reachable seed, even if its name can be resolved only later", async () => {
    await using one = await join("one");
    let asked = 0;
    const resolve = (): Promise<readonly string[]> =>
      ++asked < 2 ? Promise.reject(new Error("no such name")) : Promise.resolve(["127.0.0.1"]);
    const seeds = ["127.0.0.1:1", `late.example:${portOf(one)}`];
    await using _two = await join("two", { seeds, resolve });
    await soon("one to see two", () => stateAt(one, "two") === "alive");
  });

  it("does not include a member before it joins, although its ports are open (M14)", async () => {
    await using one = await join("one");
    await using two = await open("two", { seeds: [one.self.gossip] });
    await using three = await join("three", { seeds: [two.self.gossip, one.self.gossip] });
    await soon("one and three to see each other", () =>
      [stateAt(one, "three"), stateAt(three, "one")].every((state) => state === "alive"),
    );
    expect([stateAt(one, "two"), stateAt(three, "two")]).toEqual([undefined, undefined]);
    two.join();
    await soon("one to see two", () => stateAt(one, "two") === "alive");
    await using never = await open("never", { seeds: [one.self.gossip] });
    expect(never.members()).toEqual([never.self]);
  });

  it("publishes changed metadata, including changes from before the member joined", async () => {
    await using one = await join("one");
    await using two = await open("two", { seeds: [one.self.gossip] });
    const [roles, services] = [["tracker"] as const, { grpc: "two:7410" }];
    two.offer({ roles, services, hosting: "draining" });
    two.join();
    const atOne = () => one.members().find(({ name }) => name === "two");
    await soon("two to drain", () => atOne()?.hosting === "draining");
    two.offer({ roles: [], services: {} });
    await soon("two to offer nothing", () => atOne()?.roles.length === 0);
    expect(atOne()).toMatchObject({ state: "alive", hosting: "ready" });
    expect(atOne()?.services).toEqual({});
  });

  it("includes the load of other processes that work for a member", async () => {
    await using busy = await open("busy", { load: ["delay"] }, () => 1);
    busy.join();
    await soon("its load to be published", () => busy.self.load !== undefined);
    expect(busy.self.load, "the first load is a measurement (P6)").toBe(1);
  });

  it("reports the current members first, then changes such as a join and a leave", async () => {
    await using one = await join("one");
    const stop = new AbortController();
    const changes: MembershipChange[] = [];
    const reading = (async () => {
      for await (const change of one.changes(stop.signal)) changes.push(change);
    })().catch(() => undefined);
    {
      await using two = await join("two", { seeds: [one.self.gossip] });
      await soon("the join", () => changes.some(({ kind }) => kind === "joined"));
      await soon("two to see one", () => stateAt(two, "one") === "alive");
    }
    await soon("the leave", () => changes.some(({ kind }) => kind === "left"));
    stop.abort();
    await reading;
    expect(changes[0]).toMatchObject({ kind: "members", members: [{ name: "one" }] });
    // On a busy machine a probe can time out, so that the member is suspect for a moment.
    const ignored = ["load", "updated", "suspect", "refuted"];
    const kinds = changes.map(({ kind }) => kind).filter((kind) => !ignored.includes(kind));
    expect(kinds).toEqual(["members", "joined", "left"]);
    expect(stateAt(one, "two")).toBe("left");
  });

  it("measures a member's load and publishes it to the others", async () => {
    await using one = await join("one");
    await using two = await join("two", { seeds: [one.self.gossip] });
    const registry = new Registry();
    one.register(registry);
    const measured = async (): Promise<number> =>
      Number(/^baton_gossip_load (\S+)$/m.exec(await registry.metrics())?.[1]);
    const endMs = performance.now() + 10_000;
    while ((await measured()) < 0.5 && performance.now() < endMs) await new Promise(setImmediate);
    expect(await measured()).toBeGreaterThanOrEqual(0.5);
    await soon(
      "two to receive the load of one",
      () => (two.members().find(({ name }) => name === "one")?.load ?? 0) > 0,
    );
  });

  it("accepts a member that left from a new address at once", async () => {
    await using one = await join("one");
    const addresses: string[] = [];
    for (let turn = 0; turn < 2; turn++) {
      await using two = await join("two", { seeds: [one.self.gossip] });
      addresses.push(two.self.gossip);
      await soon("two to see one", () => stateAt(two, "one") === "alive");
      await soon("one to see two", () => {
        const known = one.members().find(({ name }) => name === "two");
        return known?.state === "alive" && known.gossip === two.self.gossip;
      });
    }
    expect(addresses[0]).not.toBe(addresses[1]);
  });

  it("accepts a crashed member from a new address some time after its death, and reports the name conflict", async () => {
    await using one = await join("one");
    const stop = new AbortController();
    const conflicts: string[] = [];
    const reading = (async () => {
      for await (const change of one.changes(stop.signal))
        if (change.kind === "conflict") conflicts.push(change.claimant);
    })().catch(() => undefined);
    const crashed = await startMember("two", one.self.gossip);
    await soon("one to see two", () => stateAt(one, "two") === "alive");
    await using two = await join("two", { seeds: [one.self.gossip] });
    await soon("the conflict", () => conflicts.includes(two.self.gossip));
    expect(one.members().find(({ name }) => name === "two")?.gossip).not.toBe(two.self.gossip);
    crashed.kill("SIGKILL");
    await soon("one to see two at its new address", () => {
      const known = one.members().find(({ name }) => name === "two");
      return known?.state === "alive" && known.gossip === two.self.gossip;
    });
    stop.abort();
    await reading;
  });

  it("excludes members with another label or another key", async () => {
    const section = { label: "ours", encryption: { mode: "require", keys: [key] } };
    await using one = await join("one", section);
    const seeds = [one.self.gossip];
    await using _stranger = await join("stranger", { ...section, seeds, label: "theirs" });
    await using _plain = await join("plain", { ...section, seeds, encryption: { mode: "off" } });
    await using two = await join("two", { ...section, seeds });
    await soon("one to see two", () => stateAt(one, "two") === "alive");
    const registry = new Registry();
    one.register(registry);
    const refused = async (fault: string): Promise<boolean> =>
      !(await registry.metrics()).includes(`baton_gossip_refused_total{fault="${fault}"} 0`);
    await waitFor(async () => (await refused("label")) && (await refused("plain")), {
      signal: AbortSignal.timeout(20_000),
      timeoutMs: 15_000,
      what: "both to be refused",
    });
    await soon("two to see one", () => stateAt(two, "one") === "alive");
    expect(one.members().map(({ name }) => name)).toEqual(["one", "two"]);
  });

  it("names a port that is not available, and refuses labels that are too long", async () => {
    await using one = await join("one");
    await expect(join("two", { listen: one.self.gossip })).rejects.toThrow(ServiceError);
    await expect(join("two", { listen: one.self.gossip })).rejects.toThrow(/^gossip\.listen .*another process listens/);
    const labels = Object.fromEntries([..."abcdefgh"].map((name) => [name.repeat(32), "x".repeat(32)]));
    await expect(join("two", { labels })).rejects.toThrow(
      /^gossip\.labels: the metadata has \d+ bytes; the maximum is 512/,
    );
  });
});
