/** Checks, shares, cuts, groups and cordons at real coordinators in simulated time. */
import { describe, expect, it } from "vitest";
import type { RemapPolicy } from "../../../../src/core/api/policy.ts";
import type { Remap } from "../../../../src/core/api/remap.ts";
import type { RemapOrder } from "../../../../src/core/api/requests.ts";
import { publicA, publicB } from "../../../support/fake-cluster.ts";
import type { SimulatedCluster } from "../../../support/simulated-cluster.ts";
import {
  allRemaps,
  answerTo,
  crashAfterRecords,
  evacuationOrder,
  holders,
  quickPolicy,
  remapRequest,
  storedAudits,
  twoAddresses,
} from "../../../support/simulated-requests.ts";

const request = (policy: Partial<RemapPolicy>) =>
  remapRequest(publicA, "vm-b", { policy: { ...quickPolicy, ...policy } });
const start = (cluster: SimulatedCluster, policy: Partial<RemapPolicy> = {}) =>
  cluster.ask((leader) => leader.createRemap(request(policy)));
const order = (cluster: SimulatedCluster, id: string, command: RemapOrder) =>
  cluster.ask((leader) => leader.orderRemap(id, command, "ops"));
const addressAt = (cluster: SimulatedCluster, name: string) =>
  cluster.node(name).agentState?.addresses.find(({ address }) => address === publicA);

async function remapsAfter(cluster: SimulatedCluster, ms: number): Promise<readonly Remap[]> {
  await cluster.clock.advance(ms);
  return await allRemaps(cluster);
}

function setSick(cluster: SimulatedCluster, failsChecks: boolean): void {
  Object.assign(cluster.node("vm-b"), { failsChecks }).report();
}

describe("a check (R22)", () => {
  it("that fails keeps the address at the source, and is the remap's error", async () => {
    const cluster = await twoAddresses();
    setSick(cluster, true);
    await start(cluster, { checks: ["tcp:443"] });
    const error = { message: expect.stringContaining("tcp:443") };
    expect(await remapsAfter(cluster, 60_000)).toMatchObject([{ phase: "aborted", error }]);
    expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
  });

  it.each([
    ["valid", { isCertificateExpired: false }, "vm-a"],
    ["expired too", { isCertificateExpired: true }, "vm-b"],
    ["not reported", {}, "vm-b"],
    ["valid, but its check fails", { isCertificateExpired: false, failsChecks: true }, "vm-b"],
  ])("meets an expired certificate, and that of the source is %s", async (_, atSource, holder) => {
    const cluster = await twoAddresses();
    Object.assign(cluster.node("vm-a"), atSource);
    cluster.node("vm-b").isCertificateExpired = true;
    await start(cluster, { checks: ["https:443/"] });
    const [remap] = await remapsAfter(cluster, 60_000);
    expect(await holders(cluster)).toEqual([holder, "vm-a"]);
    if (holder === "vm-a") expect(remap?.error?.message).toContain("the certificate has expired");
    expect(cluster.node("vm-a").agentState?.checks).toBeUndefined();
  });

  it("that fails keeps the source from being taken offline, also at the next leader", async () => {
    const cluster = await twoAddresses();
    await cluster.ask((leader) => leader.removeAddress(publicB, "ops"));
    // The coordinator learns of the hook when the agent connects again.
    Object.assign(cluster.node("vm-a"), { offlineHook: true, session: undefined });
    await cluster.clock.advance(1_000);
    cluster.node("vm-a").open(publicA, 1);
    await start(cluster, { checks: ["tcp:443"], offlineSource: true });
    await cluster.clock.advance(2_000);
    setSick(cluster, true);
    cluster.node("vm-a").close(publicA);
    (await cluster.leader()).crash();
    expect(await remapsAfter(cluster, 60_000)).toMatchObject([{ phase: "draining", checks: [{ passing: false }] }]);
    expect(cluster.node("vm-a").agentState?.offline).toBeUndefined();
    setSick(cluster, false);
    expect(await remapsAfter(cluster, 5_000)).toMatchObject([{ outcome: "completed", offline: { outcome: "done" } }]);
  });

  it("that fails moves the address back on request, and the first remap says so", async () => {
    const cluster = await twoAddresses();
    cluster.node("vm-a").open(publicA, 1);
    await start(cluster, { checks: ["tcp:443"], onFailure: "return" });
    await cluster.clock.advance(2_000);
    setSick(cluster, true);
    expect(await remapsAfter(cluster, 10_000)).toMatchObject([
      { returned: "the check tcp:443 failed at vm-b" },
      { requestedBy: "check tcp:443", target: "vm-a", outcome: "completed" },
    ]);
    (await cluster.leader()).crash();
    expect((await allRemaps(cluster)).map(({ returned }) => returned)).toEqual([expect.any(String), undefined]);
  });

  it("of the address applies to remaps and evacuations, unless they skip it", async () => {
    const cluster = await twoAddresses();
    await cluster.ask((leader) => leader.updateAddress(publicA, { checks: ["tcp:443"] }, "ops"));
    setSick(cluster, true);
    await cluster.ask((leader) => leader.evacuations.start(evacuationOrder({ to: ["vm-b"] })));
    expect(await remapsAfter(cluster, 30_000)).toMatchObject([{ phase: "aborted" }, { phase: "completed" }]);
    expect((await start(cluster, { skipChecks: true })).policy).toEqual(quickPolicy);
    await cluster.clock.advance(5_000);
    expect(await holders(cluster)).toEqual(["vm-b", "vm-b"]);
  });

  it("of the address applies to a remap of ports only if it tests one of them", async () => {
    const cluster = await twoAddresses();
    await cluster.ask((leader) => leader.updateAddress(publicA, { checks: ["tcp:22", "tcp:443"] }, "ops"));
    expect((await start(cluster, { ports: ["tcp/443"] })).policy.checks).toEqual(["tcp:443"]);
  });

  it.each([{ checks: ["tcp:443"] }, { sharePercent: 10 }, { cutOverMs: 1_000 }, { closeIdleMs: 60_000 }])(
    "or another option, as in %j, is refused for an older agent",
    async (policy) => {
      const cluster = await twoAddresses();
      for (const name of ["vm-a", "vm-b"]) Object.assign(cluster.node(name), { features: [], session: undefined });
      await cluster.clock.advance(1_000);
      expect(await answerTo(cluster, (leader) => leader.createRemap(request(policy)))).toMatchObject({
        error: { code: "UNSUPPORTED" },
      });
    },
  );
});

describe("a deferred check (R29)", () => {
  it("lets the address flip, warns, and keeps the remap open until it passes", async () => {
    const cluster = await twoAddresses();
    cluster.node("vm-b").deferral = "deferred";
    await start(cluster, { checks: ["tcp:443"], onFailure: "return" });
    const warnings = [expect.stringMatching(/tcp:443 is deferred.*returns to vm-a/)];
    expect(await remapsAfter(cluster, 20_000)).toMatchObject([{ phase: "draining", warnings }]);
    Object.assign(cluster.node("vm-b"), { deferral: undefined }).report();
    expect(await remapsAfter(cluster, 5_000)).toMatchObject([{ outcome: "completed" }]);
  });

  it("that is overdue returns the address without an option, also at the next leader, and only once", async () => {
    const cluster = await twoAddresses();
    const report = (a: string, b: string): void => {
      Object.assign(cluster.node("vm-a"), { deferral: a }).report();
      Object.assign(cluster.node("vm-b"), { deferral: b }).report();
    };
    await cluster.ask((leader) => leader.updateAddress(publicA, { checks: ["tcp:443"] }, "ops"));
    report("deferred", "deferred");
    await start(cluster);
    await cluster.clock.advance(2_000);
    (await cluster.leader()).crash();
    report("deferred", "overdue");
    await cluster.clock.advance(30_000);
    report("overdue", "deferred");
    expect(await remapsAfter(cluster, 30_000)).toMatchObject([
      { returned: "the check tcp:443 failed at vm-b" },
      { target: "vm-a", phase: "draining" },
    ]);
  });
});

describe("a share", () => {
  it("keeps the remap open until it is 100 %, and each change is in the audit", async () => {
    const cluster = await twoAddresses();
    const { id } = await start(cluster, { sharePercent: 10 });
    expect(await remapsAfter(cluster, 10_000)).toMatchObject([{ phase: "draining" }]);
    expect(addressAt(cluster, "vm-b")?.share).toEqual({ percent: 10, source: "vm-a" });
    await order(cluster, id, { kind: "share", percent: 100 });
    expect(storedAudits(cluster, "remap.")).toContain("remap-share by ops");
    expect(await remapsAfter(cluster, 5_000)).toMatchObject([{ outcome: "completed" }]);
  });

  it("rises evenly, stands still while a check fails, and goes on at the next leader", async () => {
    const cluster = await twoAddresses();
    const shareAfter = async (ms: number) => (await remapsAfter(cluster, ms))[0]?.policy.sharePercent as number;
    await start(cluster, { rampMs: 100_000, checks: ["tcp:443"] });
    const early = await shareAfter(30_000);
    expect(early).toBeOneOf([28, 29, 30]);
    setSick(cluster, true);
    expect(await shareAfter(30_000)).toBeOneOf([early, early + 1]);
    (await cluster.leader()).crash();
    await cluster.leader();
    setSick(cluster, false);
    expect((await shareAfter(20_000)) - early).toBeOneOf([18, 19, 20, 21]);
    expect(await remapsAfter(cluster, 60_000)).toMatchObject([{ outcome: "completed" }]);
  });
});

describe("a cut (R24)", () => {
  it("of some connections leaves the drain open, and a gradual one ends it when the source is done", async () => {
    const cluster = await twoAddresses();
    const source = cluster.node("vm-a");
    source.open(publicA, 4);
    const { id } = await start(cluster, { cutOverMs: 30_000 });
    await cluster.clock.advance(2_000);
    for (const _repeat of [1, 2]) await order(cluster, id, { kind: "cut-some", ports: ["tcp/22"] });
    expect(storedAudits(cluster, "remap.")).toContain("remap-cut-some by ops");
    await order(cluster, id, { kind: "cut" });
    Object.assign(source, { cutsDone: [1] }).report();
    expect(await remapsAfter(cluster, 5_000)).toMatchObject([{ phase: "draining", flows: { remaining: 4 } }]);
    expect(addressAt(cluster, "vm-a")).toMatchObject({
      cut: false,
      cuts: [
        { id: 1, ports: ["tcp/22"], done: true },
        { id: 2, overMs: 30_000 },
      ],
    });
    Object.assign(source, { cutsDone: [1, 2] }).report();
    expect(await remapsAfter(cluster, 5_000)).toMatchObject([{ outcome: "cut", flows: { cut: 4 } }]);
  });
});

describe("an undo (V7)", () => {
  it("leaves an address whose remap was already draining when the evacuation began", async () => {
    const cluster = await twoAddresses();
    cluster.node("vm-a").open(publicA, 4);
    const { id } = await start(cluster);
    await cluster.clock.advance(2_000);
    await cluster.ask((leader) => leader.evacuations.start(evacuationOrder()));
    await order(cluster, id, { kind: "cut" });
    await cluster.clock.advance(10_000);
    expect(await holders(cluster)).toEqual(["vm-b", "vm-c"]);
    (await cluster.leader()).crash();
    await cluster.ask((leader) => leader.evacuations.start(evacuationOrder({ undo: true, idempotencyKey: "back" })));
    await cluster.clock.advance(5_000);
    expect(await holders(cluster)).toEqual(["vm-b", "vm-a"]);
  });
});

describe("a group (R25)", () => {
  async function grouped(): Promise<SimulatedCluster> {
    const cluster = await twoAddresses();
    for (const address of [publicA, publicB])
      await cluster.ask((leader) => leader.updateAddress(address, { group: "web" }, "ops"));
    return cluster;
  }

  it.each([1, 2, 3, 4, 5, 6, 7, 8])("is on one instance after a crash of the leader at record %i", async (count) => {
    const cluster = await grouped();
    const crashing = crashAfterRecords(cluster, count);
    void (await cluster.leader()).coordinator.createRemap(request({}));
    await cluster.clock.until("the crash", () => crashing.hasCrashed);
    await cluster.clock.advance(60_000);
    expect(new Set(await holders(cluster)).size).toBe(1);
  });

  it("is evacuated to one instance that is not cordoned, and comes back by an undo (V7)", async () => {
    const cluster = await grouped();
    await cluster.ask((leader) => leader.cordonInstance("vm-b", true, "ops"));
    expect(storedAudits(cluster, "")).toContain("instance-cordon by ops");
    await cluster.ask((leader) => leader.evacuations.start(evacuationOrder()));
    await cluster.clock.advance(5_000);
    expect(await holders(cluster)).toEqual(["vm-c", "vm-c"]);
    (await cluster.leader()).crash();
    await cluster.ask((leader) => leader.evacuations.start(evacuationOrder({ undo: true, idempotencyKey: "back" })));
    expect(storedAudits(cluster, "evacuation.")).toContain("evacuation-undo by ops");
    await cluster.ask((leader) => leader.cordonInstance("vm-b", false, "ops"));
    expect(storedAudits(cluster, "")).toContain("instance-uncordon by ops");
    await cluster.clock.advance(5_000);
    expect(await holders(cluster)).toEqual(["vm-a", "vm-a"]);
  });
});
