/** One copy of a shard in virtual time, with a store in memory. It belongs to a, and b has held the shard before. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it, onTestFinished } from "vitest";
import { type FlowEvent, flowSubject, resyncAllSubject } from "../../../src/core/flow/events.ts";
import type { PeerReplica, PeerReport } from "../../../src/core/placement/peers.ts";
import { type Clock, systemClock } from "../../../src/runtime/clock.ts";
import { Permits } from "../../../src/runtime/permits.ts";
import { DatabaseFault } from "../../../src/tracker/database-fault.ts";
import type { FlowStore, StoredShard } from "../../../src/tracker/flow-store.ts";
import type { AppliedBatch } from "../../../src/tracker/replica.ts";
import { ShardCopy } from "../../../src/tracker/shard-copy.ts";
import { ShardTable } from "../../../src/tracker/table.ts";
import { rowOf } from "../../support/flows.ts";
import { flowStream, memoryBus, quietLog, Speaker } from "../../support/tracker.ts";
import { assignmentOf } from "../core/placement/drafts.ts";

const changes = (...ports: number[]): FlowEvent => ({
  kind: "changes",
  rows: ports.map((port) => rowOf(port)),
  coalesced: [],
});
const storedAt = (sequence: bigint, rebuilding = false): StoredShard => ({
  table: new ShardTable(sequence),
  position: { sequence, rebuilding, fingerprint: new Uint8Array() },
});
const nothing = (): StoredShard => ({ table: new ShardTable(), position: undefined });

function reportOf(more: Partial<PeerReplica> = {}, epoch = 2n): PeerReport {
  return {
    name: "b",
    endpoint: "",
    epoch,
    replicas: new Map([[0, { phase: "serving", lag: 0, flows: 0, complete: true, applied: 1n, ...more }]]),
  };
}

interface Setting {
  /** Absent: b is silent. */
  report?: PeerReport | undefined;
  readonly stored?: StoredShard;
  /** The stream's first message has expired. */
  readonly hasExpired?: boolean;
  readonly transfer?: () => StoredShard;
}

async function started(setting: Setting) {
  const stop = new AbortController();
  const { signal } = stop;
  const bus = await memoryBus(signal);
  const speaker = new Speaker(bus, signal);
  if (setting.hasExpired) {
    await bus.ensureStream({ ...flowStream, maxBytes: 0 }, signal);
    await speaker.say(changes(1));
  }
  const log: string[] = [];
  const batches: AppliedBatch[] = [];
  const seen = { nowMs: 0, requests: 0, pulse: (): void => undefined };
  let stored = setting.stored ?? nothing();
  bus.listen(resyncAllSubject, () => seen.requests++);
  const store: Partial<FlowStore> = {
    load: async () => stored,
    wipe: async () => void log.push("wipe"),
    commit: async (_shard, table) => table.size > 2,
    checkpoint: async (_shard, _table, { rebuilding }) => void log.push(rebuilding ? "rebuild" : "checkpoint"),
    async takeOver() {
      log.push("transfer");
      stored = setting.transfer?.() ?? storedAt(1n);
    },
  };
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => seen.nowMs,
    async sleep(ms, aborted) {
      seen.nowMs += ms;
      await nextTurn();
      aborted.throwIfAborted();
    },
    atPulse(_periodMs, work) {
      seen.pulse = work;
      return { [Symbol.dispose]: () => undefined };
    },
  };
  const copy = new ShardCopy({
    onTransferStep: () => undefined,
    shard: 0,
    self: "a",
    bus,
    store: store as FlowStore,
    clock,
    log: quietLog,
    rebuildSettleMs: 100_000,
    handoffs: new Permits(1),
    peers: { report: async (endpoint) => (endpoint.startsWith("b") ? setting.report : reportOf()), async *rows() {} },
    epochs: () => ({ current: assignmentOf("ab", 2n), earlier: [assignmentOf("ab"), assignmentOf("a")] }),
    onPhase: (_shard, phase) =>
      log.push(
        phase === "tailing"
          ? `tailing at ${seen.nowMs}${copy.answers ? "" : ` behind ${copy.copySource?.name}`}`
          : phase,
      ),
    onBatch: (batch) => batches.push(batch),
  });
  await copy.load();
  const running = copy.run(signal).catch((error: Error) => log.push(error.message));
  onTestFinished(async () => {
    stop.abort();
    await running;
  });
  /** Nothing here waits for real time, so this ends 40 pauses of the copy. */
  const did = async (): Promise<string> => {
    for (let turn = 0; turn < 40; turn++) await nextTurn();
    return log.splice(0).join(", ");
  };
  return { copy, did, seen, speaker, bus, batches, signal };
}

const failing = (error: Error) => (): never => {
  throw error;
};
const copied = { report: reportOf(), hasExpired: true };

it.each<[string, Setting, RegExp]>([
  [
    "begins at once if nobody has the shard",
    { report: reportOf({ phase: "joining" }) },
    /^tailing at 0, checkpoint, serving$/,
  ],
  ["waits five seconds for a silent former holder", {}, /^tailing at 5000, checkpoint, serving$/],
  [
    "replays a short stream while the other tracker answers",
    { report: reportOf() },
    /^tailing at 0 behind b, checkpoint, serving$/,
  ],
  ["is transferred if messages have expired", copied, /^transfer, tailing at 0 behind b, serving$/],
  [
    "serves an incomplete transfer, because its source knows no more",
    { ...copied, transfer: () => storedAt(1n, true) },
    /serving$/,
  ],
  [
    "is rebuilt if the transfer is outdated",
    { ...copied, transfer: () => storedAt(0n) },
    /^transfer, tailing at 0 behind b, wipe, rebuild$/,
  ],
  [
    "is rebuilt after failed transfers",
    { ...copied, transfer: failing(new Error("cut")) },
    /^(transfer, wipe, ){5}tailing at 1000, transfer, wipe, wipe, rebuild$/,
  ],
  ["repeats a transfer that it can't read", { ...copied, transfer: nothing }, /^(transfer, ){5}tailing/],
  [
    "stops at a fault of its own database",
    { ...copied, transfer: failing(new DatabaseFault("full", "full disk")) },
    /^transfer, full disk$/,
  ],
  [
    "replaces an outdated store by a transfer",
    { ...copied, stored: storedAt(0n) },
    /^tailing at 0, transfer, serving$/,
  ],
  [
    "rebuilds an outdated store without another tracker",
    { hasExpired: true, stored: storedAt(0n) },
    /^tailing at 0, wipe, rebuild$/,
  ],
  ["continues a store that fits the stream", { ...copied, stored: storedAt(1n) }, /^tailing at 0, serving$/],
])("a copy %s", async (_what, setting, expected) => {
  expect(await (await started(setting)).did()).toMatch(expected);
});

it("a copy with an outdated store waits for a tracker that is about to catch up", async () => {
  const setting = { ...copied, report: reportOf({ phase: "tailing" }), stored: storedAt(0n) };
  const { did } = await started(setting);
  await nextTurn();
  setting.report = reportOf();
  expect(await did()).toBe("tailing at 0, transfer, serving");
});

it.each([
  ["is silent", undefined],
  ["follows an older epoch", reportOf({}, 1n)],
  ["has no copy", { ...reportOf(), replicas: new Map() }],
  ["does not serve", reportOf({ phase: "tailing" })],
  ["does not know its lag", reportOf({ lag: undefined })],
  ["lags", reportOf({ lag: 65 })],
])("a copy that leaves still answers while one new holder %s (H1)", async (_what, report) => {
  const setting = { report, stored: storedAt(0n) };
  const { copy, did } = await started(setting);
  await did();
  copy.handle("unnamed");
  expect([await did(), copy.answers]).toEqual(["leaving", true]);
  setting.report = reportOf({ lag: 64 });
  expect([await did(), copy.answers]).toEqual(["gone, wipe", false]);
});

it("a copy that restarts in a rebuild asks for snapshots until its time is over", async () => {
  const { copy, did, seen } = await started({ stored: storedAt(0n, true) });
  await did();
  const after = async (nowMs: number) => {
    seen.nowMs = nowMs;
    seen.pulse();
    return [await did(), seen.requests, copy.isUpToDate];
  };
  expect([await after(99_999), await after(100_000), await after(200_000)]).toEqual([
    ["", 1, false],
    ["serving", 2, true],
    ["", 2, true],
  ]);
});

it("a copy stores waiting messages in batches of limited size, and writes a checkpoint when one is due", async () => {
  const { did, speaker, bus, batches, signal, copy } = await started({});
  await speaker.say(changes(1, 2));
  await bus.publish(flowSubject(0), new Uint8Array(262_144), { messageId: "invalid", signal });
  await speaker.say(changes(3));
  await speaker.say({ kind: "tick" });
  expect(await did()).toBe("tailing at 5000, checkpoint, checkpoint, serving");
  expect(batches).toEqual([
    { shard: 0, messages: 2, changes: 2, skipped: 1, tookMs: 0 },
    { shard: 0, messages: 2, changes: 1, skipped: 0, tookMs: 0 },
  ]);
  const { history } = copy.changes;
  await copy.load();
  expect(copy.changes.history).not.toBe(history);
});
