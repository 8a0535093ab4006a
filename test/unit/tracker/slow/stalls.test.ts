/** Two trackers with gRPC servers and databases hold one shard. The disk or the consumer of the primary stops without an error. */
import { join } from "node:path";
import { Level } from "level";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { Bus, BusMessage, ConsumeOptions } from "../../../../src/cluster/bus/bus.ts";
import { TrackerClient } from "../../../../src/cluster/rpc/client/tracker-client.ts";
import { TrackerPeers } from "../../../../src/cluster/rpc/client/tracker-peers.ts";
import { serveGrpc } from "../../../../src/cluster/rpc/server/server.ts";
import { abortable } from "../../../../src/runtime/abortable.ts";
import { systemClock } from "../../../../src/runtime/clock.ts";
import { waitFor } from "../../../../src/runtime/retry.ts";
import { FlowStore } from "../../../../src/tracker/flow-store.ts";
import { trackerService } from "../../../../src/tracker/server/tracker-server.ts";
import { Tracker } from "../../../../src/tracker/tracker.ts";
import { keyOf, publicAddress, rowOf } from "../../../support/flows.ts";
import type { MemoryBus } from "../../../support/memory-bus.ts";
import { memoryBus, quietLog, Speaker, temporaryDirectory } from "../../../support/tracker.ts";

vi.setConfig({ testTimeout: 60_000 });

/** What is wrong with the primary's host, or with its NATS server. */
class Faults {
  /** Each write waits for this. */
  beforeWrite: () => Promise<void> = async () => {};
  isProbeOverdue = false;
  /** Consumers deliver nothing from now on. */
  losesMessages = false;
  answersRequests = true;
  consumers = 0;
}

let stop: AbortController;
let cleanUp: AsyncDisposableStack;
let bus: MemoryBus;
let speaker: Speaker;
let faults: Faults;
let client: TrackerClient;
let primary: Tracker;
let thaw: () => void;

beforeEach(async () => {
  [stop, cleanUp, faults, thaw] = [new AbortController(), new AsyncDisposableStack(), new Faults(), () => {}];
  bus = cleanUp.use(await memoryBus(stop.signal));
  speaker = new Speaker(bus, stop.signal);
  const batch = Level.prototype.batch as (...rest: unknown[]) => Promise<void>;
  vi.spyOn(Level.prototype, "batch").mockImplementation(async function (this: Level, ...rest: unknown[]) {
    if (this.location.endsWith("t1.db")) await faults.beforeWrite();
    await batch.apply(this, rest);
  } as never);
});
afterEach(async () => {
  thaw();
  stop.abort();
  await cleanUp.disposeAsync();
  vi.restoreAllMocks();
});

const until = (what: string, condition: () => boolean | Promise<boolean>): Promise<true> =>
  waitFor(condition, { signal: stop.signal, timeoutMs: 30_000, what });
const never = (signal: AbortSignal): Promise<never> => abortable(new Promise<never>(() => {}), signal);
const open = (port: number): Promise<bigint> => speaker.say({ kind: "changes", rows: [rowOf(port)], coalesced: [] });

function stallDisk(): void {
  const { promise, resolve } = Promise.withResolvers<void>();
  [faults.beforeWrite, thaw] = [() => promise, resolve];
}

/** The bus as the primary sees it. */
function faultyBus(): Bus {
  const own: Partial<Bus> = {
    isClustered: true,
    lastSequence: (stream, subject, signal) =>
      faults.answersRequests ? bus.lastSequence(stream, subject, signal) : never(signal),
    async *consume(options: ConsumeOptions): AsyncGenerator<readonly BusMessage[]> {
      faults.consumers++;
      for await (const messages of bus.consume(options)) yield faults.losesMessages ? never(options.signal) : messages;
    },
  };
  return new Proxy(bus, {
    get(target, key) {
      const value = Reflect.get(own, key) ?? Reflect.get(target, key);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}

/** Starts t1, and t2 if the shard has two copies. Both then have the flow 1. */
async function start(copies: 1 | 2): Promise<void> {
  const { path } = cleanUp.use(await temporaryDirectory());
  const memberOf = (name: string) => ({ name, endpoint: `unix:${join(path, name)}` });
  const holders = { primary: memberOf("t1"), ...(copies === 2 && { standby: memberOf("t2") }) };
  const { signal } = stop;
  const trackers: Tracker[] = [];
  for (const member of Object.values(holders)) {
    const isPrimary = member.name === "t1";
    const store = cleanUp.use(await FlowStore.open(join(path, `${member.name}.db`)));
    const tracker = new Tracker({
      ...{ ...member, shards: 1, store, peers: cleanUp.use(new TrackerPeers()), bus: isPrimary ? faultyBus() : bus },
      ...{ clock: systemClock, log: quietLog, rebuildSettleMs: 0, onBatch: () => {} },
      isDiskStalled: () => isPrimary && faults.isProbeOverdue,
    });
    tracker.adopt({ epoch: 1n, holders: [holders] });
    const onBug = (error: unknown): never => expect.unreachable(String(error));
    const services = [trackerService({ tracker, store, onBug, onLookup: () => {} })];
    cleanUp.use(await serveGrpc({ endpoints: [member.endpoint], services, signal }));
    const running = Promise.all([tracker.run(signal), tracker.keepSubstitutes(signal)]);
    cleanUp.defer(async () => void (await running));
    trackers.push(tracker);
  }
  primary = trackers[0] as Tracker;
  client = cleanUp.use(new TrackerClient([holders.primary.endpoint]));
  const first = await open(1);
  const hasFirst = (tracker: Tracker): boolean =>
    tracker.status().some(({ phase, committed }) => phase === "serving" && committed === first);
  await until("all copies to serve", () => trackers.every(hasFirst));
}

async function listing(): Promise<{ flows: number; notes: string[] }> {
  const found = { flows: 0, notes: [] as string[] };
  const onBehind = (reason: string): void => void found.notes.push(reason);
  for await (const page of client.list({ address: publicAddress }, { onBehind })) found.flows += page.length;
  return found;
}

const hasHealed = (flows: number): boolean => primary.replica(0)?.table.size === flows && primary.isUpToDate(0);

const stalls = [
  { cause: "disk", begin: stallDisk, end: () => thaw() },
  {
    cause: "consumer",
    begin: () => Object.assign(faults, { losesMessages: true }),
    end: () => Object.assign(faults, { losesMessages: false }),
  },
];

test.each(stalls)("the only copy says that it is behind if its $cause stalls, and heals (L9, E16)", async (stall) => {
  await start(1);
  stall.begin();
  await open(2);
  await until("the primary to wait", () => stall.cause !== "disk" || primary.replica(0)?.table.size === 2);
  await open(3);
  expect((await listing()).notes).toEqual([expect.stringMatching(/^the tracker t1 (waits|has not caught up)/)]);
  expect(await client.lookup([keyOf(3)], [])).toMatchObject([{ kind: "unknown" }]);
  expect((await client.count({ address: publicAddress })).complete).toBe(false);
  stall.end();
  await until("the copy to heal", () => hasHealed(3));
  expect(await listing()).toEqual({ flows: 3, notes: [] });
});

test.each(stalls)("the standby answers and takes the watches while the primary's $cause stalls (H8)", async (stall) => {
  await start(2);
  const watched = new Set<number>();
  const watch = async (): Promise<void> => {
    for await (const { flows } of client.watch({ address: publicAddress }, { signal: stop.signal }))
      for (const { key } of flows) watched.add(key.peerPort);
  };
  const watching = expect(watch()).rejects.toThrow();
  await until("the snapshot", () => watched.size === 1);
  stall.begin();
  await open(2);
  await until("the primary to wait", () => stall.cause !== "disk" || primary.replica(0)?.table.size === 2);
  const atLeast = [{ shard: 0, sequence: await open(3) }];
  expect(await client.barrier(atLeast)).toEqual({ reached: true });
  await until("the watch to get all flows", () => watched.size === 3);
  await until(
    "the primary to refer its callers",
    () => primary.elsewhere(0).tracker?.name === "t2" && !primary.replica(0),
  );
  expect(await listing()).toEqual({ flows: 3, notes: [] });
  expect(await client.lookup([keyOf(3), keyOf(4)], [])).toMatchObject([{ kind: "owned" }, { kind: "absent" }]);
  stall.end();
  await until("the primary to answer again", () => hasHealed(3));
  stop.abort();
  await watching;
});

test("a listing says if NATS does not answer, until it does (L9)", async () => {
  await start(1);
  faults.answersRequests = false;
  expect(await listing()).toEqual({ flows: 1, notes: ["the tracker t1 gets no answer from NATS"] });
  faults.answersRequests = true;
  await until("the note to end", async () => (await listing()).notes.length === 0);
});

test("a slow disk that keeps up causes no note, and no new consumer (E16)", async () => {
  await start(1);
  faults.beforeWrite = () => systemClock.sleep(400, stop.signal);
  await open(2);
  await listing();
  const { consumers } = faults;
  for (let port = 3; port <= 12; port++) {
    await open(port);
    expect([await listing(), primary.status()[0]?.lag]).toEqual([{ flows: port, notes: [] }, 0]);
  }
  expect(faults.consumers).toBe(consumers);
});

test("a tracker without new messages reports no lag while its disk stalls, and still answers (P18)", async () => {
  await start(1);
  faults.isProbeOverdue = true;
  expect([primary.status()[0]?.lag, await listing()]).toEqual([undefined, { flows: 1, notes: [] }]);
  faults.isProbeOverdue = false;
  expect(primary.status()[0]?.lag).toBe(0);
});
