/** The proof that the target is on the clients' segment: a real leader, and agents that ask a LAN in memory. */
import { describe, expect, it } from "vitest";
import type { Lan } from "../../../../src/agent/edges/lan.ts";
import { SegmentQuestions } from "../../../../src/agent/edges/segment-questions.ts";
import type { RemapPolicy } from "../../../../src/core/api/policy.ts";
import type { Remap } from "../../../../src/core/api/remap.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import type { SegmentAnswer } from "../../../../src/core/node/segment.ts";
import { lacksNetwork } from "../../../../src/core/remap/segment-proof.ts";
import { FakeCluster, ip } from "../../../support/fake-cluster.ts";
import type { FakeNode } from "../../../support/fake-node.ts";
import { peakPerSecond } from "../../../support/packet-rates.ts";

const address = ip("10.77.0.100");
const holder = { address, linkAddress: "02:00:00:00:00:0b" };
const router = { address: ip("10.77.0.1"), linkAddress: "02:00:00:00:01:01" };
const otherRouter = { ...router, linkAddress: "02:00:00:00:02:01" };
const client = { address: ip("10.77.0.50"), linkAddress: "02:00:00:00:00:32" };
/** The source answers on its private device. */
const privateDevice = { address, linkAddress: "02:00:00:00:03:0b" };

/** Undefined: the agent has version 0.5.0. */
type Side =
  | {
      readonly hears: readonly SegmentAnswer[];
      readonly router?: false;
      readonly knows?: IpAddress;
      readonly departed?: number;
    }
  | undefined;

class LanCluster extends FakeCluster {
  /** The addresses that each agent has asked for. */
  readonly asked = new Map<string, IpAddress[]>();
  readonly sourceAskedMs: number[] = [];
  readonly #timers = new Set<() => void>();

  static async start(source: Side, target: Side): Promise<LanCluster> {
    const cluster = new LanCluster({ gateways: 0 });
    cluster.#plug(cluster.node("vm-a"), source);
    cluster.#plug(cluster.node("vm-b"), target);
    cluster.connectAll();
    await cluster.settle();
    const added = await cluster.inventory.addAddress({ address, instance: "vm-a", edge: "lan" }, "test");
    expect(added).toMatchObject({ ok: true });
    await cluster.settle();
    return cluster;
  }

  /** Returns the remap when it has flipped or aborted, and how long that took. */
  async move(policy: Partial<RemapPolicy> = {}): Promise<Remap & { readonly tookMs: number }> {
    const startMs = this.nowMs;
    const { id } = await this.created(address, "vm-b", policy);
    for (let round = 0; round < 200; round++) {
      await this.settle();
      const remap = this.remap(id);
      if (["draining", "finalizing", "aborted"].includes(remap.phase))
        return { ...remap, tookMs: this.nowMs - startMs };
      await this.tick(25);
      for (const work of [...this.#timers]) work();
    }
    throw new Error(this.report().join());
  }

  #plug(node: FakeNode, side: Side): void {
    if (side === undefined) return;
    const inbox: ReturnType<Lan["receive"]>[number][] = [];
    const ask = (asked: IpAddress): boolean => {
      this.asked.set(node.name, [...(this.asked.get(node.name) ?? []), asked]);
      if (node.name === "vm-a") this.sourceAskedMs.push(this.nowMs);
      for (const answer of side.hears) if (answer.address === asked) inbox.push({ ...answer, device: "eth0" });
      return true;
    };
    const surroundings = () => ({
      router: side.router === false ? undefined : router.address,
      neighbours: [
        ...Array.from({ length: side.departed ?? 0 }, (_, at) => ip(`10.77.0.${60 + at}`)),
        ...(side.knows === undefined ? [] : [side.knows]),
      ],
    });
    const has = (own: IpAddress): boolean => own === address && node.name === "vm-a";
    const lan: Lan = { portFor: () => ({ device: "eth0", has, ask, surroundings }), receive: () => inbox.splice(0) };
    const after = (_ms: number, work: () => void): Disposable => {
      this.#timers.add(work);
      return { [Symbol.dispose]: () => void this.#timers.delete(work) };
    };
    const clock = { monotonicMs: () => this.nowMs, after };
    const questions = new SegmentQuestions({ lan, clock, onChange: () => node.report() });
    const plain = node.status.bind(node);
    node.onApply = () => questions.sync(node.agentState?.segments);
    node.status = () => ({ ...plain(), segments: questions.reports() });
  }
}

const healthy: Side = { hears: [router] };
const cutOff: Side = { hears: [] };

describe("the target of a LAN address (X12)", () => {
  it("asks once, and nobody else asks or waits, if the source answers", async () => {
    const cluster = await LanCluster.start(healthy, { hears: [holder, router] });
    const remap = await cluster.move();
    expect(remap).toMatchObject({ phase: "draining", tookMs: 0 });
    expect(remap.remarks).toBeUndefined();
    expect([...cluster.asked]).toEqual([["vm-b", [address]]]);
  });

  it.each<[string, Side, Side]>([
    ["hears nobody", healthy, cutOff],
    ["hears another router with the same address", healthy, { hears: [otherRouter] }],
    ["hears the source only on a private network", healthy, { hears: [privateDevice], router: false }],
    ["misses the clients of a LAN without a router", { hears: [client], router: false, knows: client.address }, cutOff],
    ["misses its router, beside a source of version 0.5.0", undefined, cutOff],
  ])("aborts the remap and changes nothing if it %s", async (_name, source, target) => {
    for (const follow of [true, false]) {
      const cluster = await LanCluster.start(source, target);
      const before = cluster.wanted();
      const { phase, error, tookMs } = await cluster.move({ follow });
      expect({ phase, error }).toMatchObject({
        phase: "aborted",
        error: {
          message: expect.stringMatching(/^vm-b is not on the clients' segment: .* on eth0, .*--skip-segment-proof$/),
        },
      });
      expect(tookMs).toBeLessThan(2_500);
      expect(cluster.wanted()).toEqual(before);
    }
  });

  it.each<[string, Side, Side, RegExp]>([
    ["the source is the host that is cut off", cutOff, healthy, /may be cut off itself/],
    [
      "the source has neighbours, and has lost its router",
      { hears: [client], knows: client.address },
      healthy,
      /cut off/,
    ],
    ["the switch isolates the hosts from each other", healthy, healthy, /both hosts reach 10\.77\.0\.1$/],
    [
      "only the source knows the clients that both reach",
      { hears: [client], router: false, knows: client.address },
      { hears: [client], router: false },
      /both hosts reach 10\.77\.0\.50$/,
    ],
    ["a source of version 0.5.0 is cut off", undefined, healthy, /may be cut off itself/],
  ])("gets the address, with a remark, if %s", async (_name, source, target, remark) => {
    const cluster = await LanCluster.start(source, target);
    expect(await cluster.move()).toMatchObject({ phase: "draining", remarks: [expect.stringMatching(remark)] });
  });

  it("is found out by the last of the source's many neighbours, with few questions a second (X14)", async () => {
    const cluster = await LanCluster.start(
      { hears: [client], router: false, knows: client.address, departed: 15 },
      cutOff,
    );
    expect((await cluster.move()).error?.message).toContain("only vm-a reaches 10.77.0.50");
    expect(peakPerSecond(cluster.sourceAskedMs)).toBeLessThanOrEqual(8);
  });

  it("asks once for several addresses of one source (X14)", async () => {
    const cluster = await LanCluster.start(healthy, { hears: [holder] });
    const second = ip("10.77.0.101");
    await cluster.inventory.addAddress({ address: second, instance: "vm-a", edge: "lan" }, "test");
    await cluster.move();
    const { id } = await cluster.created(second, "vm-b");
    await cluster.settle();
    expect(cluster.remap(id).phase).toBe("draining");
    expect([...cluster.asked]).toEqual([["vm-b", [address]]]);
  });

  it("needs no proof with skipSegmentProof, but must pass the address's checks", async () => {
    const cluster = await LanCluster.start(healthy, cutOff);
    await cluster.inventory.updateAddress(address, { checks: ["tcp:80"] }, "test");
    expect(await cluster.move({ skipSegmentProof: true })).toMatchObject({
      phase: "draining",
      checks: [{ check: "tcp:80" }],
    });
  });

  it("needs no proof with version 0.5.0, with skipChecks, or if the source's agent is gone", async () => {
    const old = await LanCluster.start(healthy, undefined);
    expect(await old.move()).toMatchObject({ phase: "draining", tookMs: 0 });
    const skipped = await LanCluster.start(healthy, cutOff);
    expect(await skipped.move({ skipChecks: true })).toMatchObject({ phase: "draining", tookMs: 0 });
    const dead = await LanCluster.start(healthy, cutOff);
    dead.cutOff(dead.node("vm-a"));
    expect(await dead.move({ follow: false })).toMatchObject({ phase: "finalizing", tookMs: 0 });
  });
});

it("adding an address outside the host's networks warns, and names them", async () => {
  const cluster = await LanCluster.start(healthy, healthy);
  const add = (text: string) =>
    cluster.inventory.addAddress({ address: ip(text), instance: "vm-a", edge: "lan" }, "test");
  expect(await add("10.77.10.100")).toMatchObject({
    value: { warnings: [expect.stringContaining("10.77.10.100 belongs to no network of vm-a (10.77.0.0/24)")] },
  });
  expect(await add("10.77.0.101")).not.toHaveProperty("value.warnings");
  expect(cluster.inventory.instance("vm-a")?.networks).toEqual(["10.77.0.0/24"]);
});

it("a host lacks the network of an address only if the holder has it", async () => {
  const cluster = await LanCluster.start(healthy, healthy);
  const lacks = (text: string) => lacksNetwork(ip(text), "vm-b", "vm-a", cluster.cluster.world);
  expect([lacks("10.77.0.100"), lacks("10.77.10.100")]).toEqual([false, false]);
  const target = cluster.node("vm-b");
  const addresses = [{ address: ip("10.77.9.12"), prefixLength: 24 }];
  target.devices = target.hello().devices.map((device) => ({ ...device, addresses }));
  target.report();
  await cluster.settle();
  expect([lacks("10.77.0.100"), lacks("10.77.10.100")]).toEqual([true, false]);
});
