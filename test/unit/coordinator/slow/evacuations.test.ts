/** Evacuations at real coordinators in simulated time. */
import { describe, expect, it } from "vitest";
import { decodeEvacuation, encodeEntry } from "../../../../src/coordinator/store/stored.ts";
import { endedEvacuationsMax } from "../../../../src/coordinator/store/stored-steps.ts";
import { type Evacuation, type EvacuationOrder, isOpen } from "../../../../src/core/api/evacuation.ts";
import { idleMaxMs } from "../../../../src/core/evacuation/progress.ts";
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
  storedKeys,
  twoAddresses,
} from "../../../support/simulated-requests.ts";

const start = (cluster: SimulatedCluster, change: Partial<EvacuationOrder> = {}): Promise<Evacuation> =>
  cluster.ask((leader) => leader.evacuations.start(evacuationOrder(change)));

const listed = (cluster: SimulatedCluster): Promise<readonly Evacuation[]> =>
  cluster.ask((leader) => leader.evacuations.list(false));

/** All evacuations, newest first, once they have ended. */
async function ended(cluster: SimulatedCluster): Promise<readonly Evacuation[]> {
  await cluster.clock.until("the end of all evacuations", () =>
    cluster.leaders.some(({ coordinator }) => coordinator.leader?.evacuations.list(true).length === 0),
  );
  return await listed(cluster);
}

/** Crashes the leader as soon as the evacuation is stored, so that no remap has started. */
async function storedOnly(cluster: SimulatedCluster, change: Partial<EvacuationOrder> = {}): Promise<void> {
  const crashing = crashAfterRecords(cluster, 1);
  void (await cluster.leader()).coordinator.evacuations.start(evacuationOrder(change));
  await cluster.clock.until("the crash", () => crashing.hasCrashed);
}

describe("an evacuation", () => {
  it.each(["gw1", "vm-a", "vm-b"])("waits for %s, which reconnects at its start (R18)", async (name) => {
    const cluster = await twoAddresses();
    cluster.cutOff.add(name);
    await cluster.clock.advance(100);
    using _back = cluster.clock.after(1_000, () => cluster.cutOff.delete(name));
    await start(cluster, { to: ["vm-b"] });
    await ended(cluster);
    expect(await holders(cluster)).toEqual(["vm-b", "vm-b"]);
  });

  it("moves the addresses as planned, one at a time, and is completed when the last drain ends (V1, V2)", async () => {
    const cluster = await twoAddresses();
    cluster.node("vm-a").open(publicB, 1);
    const plan = await cluster.ask((leader) => leader.evacuations.plan(evacuationOrder()));
    expect(storedKeys(cluster, "evacuation.")).toEqual([]);
    await start(cluster);
    await cluster.clock.advance(5_000);
    expect(await listed(cluster)).toMatchObject([{ phase: "draining", moves: plan.moves }]);
    cluster.node("vm-a").close(publicB);
    expect(await ended(cluster)).toMatchObject([{ phase: "completed" }]);
    const [first, second] = await allRemaps(cluster);
    expect(second?.phaseAtMs.preparing).toBeGreaterThanOrEqual(first?.phaseAtMs.draining ?? Number.NaN);
    expect(second).toMatchObject({ requestedBy: "ops", policy: quickPolicy });
    expect(await holders(cluster)).toEqual(["vm-b", "vm-c"]);
    expect(storedAudits(cluster, "evacuation.")).toEqual(["evacuation-start by ops"]);
  });

  it("goes on after a crash of the leader behind any of its records, with one remap for each address (V1)", async () => {
    for (let records = 1; ; records++) {
      using cluster = await twoAddresses();
      const crashing = crashAfterRecords(cluster, records);
      const { coordinator } = await cluster.leader();
      void coordinator.evacuations.start(evacuationOrder());
      const isOver = (): boolean => coordinator.leader?.evacuations.list(false).some((one) => !isOpen(one)) === true;
      await cluster.clock.until("the crash or the end", () => crashing.hasCrashed || isOver());
      expect(await ended(cluster), `record ${records}`).toMatchObject([{ phase: "completed" }]);
      expect(await allRemaps(cluster)).toMatchObject([{ phase: "completed" }, { phase: "completed" }]);
      expect(await holders(cluster)).toEqual(["vm-b", "vm-c"]);
      if (!crashing.hasCrashed) return expect(records).toBeGreaterThan(10);
    }
  });

  it("is returned again for the same key, also by the next leader", async () => {
    const cluster = await twoAddresses();
    await storedOnly(cluster);
    const [known] = await ended(cluster);
    expect(await start(cluster)).toEqual(known);
    const other = await answerTo(cluster, (leader) => leader.evacuations.start(evacuationOrder({ source: "vm-b" })));
    expect(other).toMatchObject({ error: { code: "INVALID_ARGUMENT" } });
  });

  it("starts no remap after its stop, also at the next leader, and lets the started one finish (V3)", async () => {
    const cluster = await twoAddresses();
    const { id } = await start(cluster);
    const stopped = await cluster.ask((leader) => leader.evacuations.stop(id, "lead"));
    expect(stopped).toMatchObject({ phase: "stopped", moves: [{ state: "switching" }, { state: "waiting" }] });
    (await cluster.leader()).crash();
    await cluster.leader();
    await cluster.clock.advance(5_000);
    expect(await cluster.ask((leader) => leader.evacuations.stop(id, "lead"))).toMatchObject({
      stopReason: "lead has stopped it",
      moves: [{ state: "completed" }, { state: "waiting" }],
    });
    expect(await holders(cluster)).toEqual(["vm-b", "vm-a"]);
    expect(storedAudits(cluster, "evacuation.")).toEqual(["evacuation-start by ops", "evacuation-stop by lead"]);
  });

  it("can't be stopped once all its remaps have started", async () => {
    const cluster = await twoAddresses();
    const { id } = await start(cluster, { parallel: 2 });
    const answer = await answerTo(cluster, (leader) => leader.evacuations.stop(id, "lead"));
    expect(answer).toMatchObject({ error: { code: "WRONG_PHASE" } });
  });

  it("is joined by the same request, and replaced by another one (V4)", async () => {
    const cluster = await twoAddresses();
    const { id } = await start(cluster);
    expect(await start(cluster, { idempotencyKey: "same" })).toMatchObject({ id });
    await start(cluster, { idempotencyKey: "other", to: ["vm-b"] });
    expect(await ended(cluster)).toMatchObject([
      { phase: "completed", moves: { length: 2 } },
      { id, phase: "stopped", stopReason: expect.stringContaining("has replaced it") },
    ]);
    expect(await holders(cluster)).toEqual(["vm-b", "vm-b"]);
  });

  it("is stopped by the next leader if its replacement was the last record (V4)", async () => {
    const cluster = await twoAddresses();
    await start(cluster);
    await cluster.clock.advance(5);
    await storedOnly(cluster, { idempotencyKey: "other", to: ["vm-b"] });
    expect(await ended(cluster)).toMatchObject([{ phase: "completed" }, { phase: "stopped" }]);
    expect(await holders(cluster)).toEqual(["vm-b", "vm-b"]);
  });

  it("is not resumed if no coordinator has worked on it for an hour (V5)", async () => {
    const cluster = await twoAddresses();
    await storedOnly(cluster);
    const [key = ""] = storedKeys(cluster, "evacuation.");
    const record = decodeEvacuation(key, cluster.store.entries.get(key)?.value ?? new Uint8Array());
    cluster.store.write(key, encodeEntry({ ...record, storedAtMs: record.storedAtMs - idleMaxMs }, "earlier"));
    expect(await ended(cluster)).toMatchObject([{ phase: "stopped", stopReason: expect.stringContaining("an hour") }]);
    expect(await allRemaps(cluster)).toEqual([]);
  });

  it("follows the remap of an address that somebody else moves before its turn (V2)", async () => {
    const cluster = await twoAddresses();
    await start(cluster);
    const { id } = await cluster.ask((leader) => leader.createRemap(remapRequest(publicB, "vm-b")));
    expect(await ended(cluster)).toMatchObject([{ phase: "completed", moves: [{}, { remap: id, target: "vm-b" }] }]);
    expect(await allRemaps(cluster)).toHaveLength(2);
  });

  it("goes on after a remap is refused, and then fails with the reason", async () => {
    const cluster = await twoAddresses();
    const confirmed = [
      { address: publicA, target: "vm-gone" },
      { address: publicB, target: "vm-b" },
    ];
    await start(cluster, { confirmed });
    const moves = [{ state: "failed", error: { code: "UNKNOWN_INSTANCE" } }, { state: "completed" }];
    expect(await ended(cluster)).toMatchObject([{ phase: "failed", moves }]);
  });

  it("is watched until its end", async () => {
    const cluster = await twoAddresses();
    const { id } = await start(cluster);
    const watch = (await cluster.leader()).coordinator.evacuations.watch(id, new AbortController().signal);
    const seen = await cluster.clock.finish("the watch", Array.fromAsync(watch));
    expect([...new Set(seen.map(({ phase }) => phase))]).toEqual(["moving", "draining", "completed"]);
  });

  it("is removed from the store with all its records when it is old (V6)", async () => {
    const cluster = await twoAddresses();
    const { id } = await start(cluster);
    await ended(cluster);
    for (let count = 0; count <= endedEvacuationsMax + 1; count++) await start(cluster, { idempotencyKey: `${count}` });
    await cluster.clock.until("the removal", () => storedKeys(cluster, `evacuation.${id}`).length === 0);
    expect(await listed(cluster)).toHaveLength(endedEvacuationsMax);
  });
});
