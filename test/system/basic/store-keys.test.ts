/** The cluster's key-value bucket on a real NATS server: a key is written by one writer, once (SPEC F4). */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { KvBucket } from "../../../src/cluster/bus/kv.ts";
import { pulledAtOnce, pulledMessages } from "../../../src/cluster/bus/kv-pull.ts";
import { connectBus } from "../../../src/cluster/bus/nats.ts";
import { NatsKvBucket } from "../../../src/cluster/bus/nats-kv.ts";
import { sharedNowMs } from "../../../src/coordinator/election/lease-protocol.ts";
import { LeaseThread } from "../../../src/coordinator/election/lease-thread.ts";
import { encodeEntry } from "../../../src/coordinator/store/stored.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { consumersOf } from "../../support/consumers.ts";
import { startNatsServer } from "../../support/nats-server.ts";

const writers = 8;
const busyMaxMs = 60_000;
const signal = AbortSignal.timeout(60_000);
const bytes = (text: string): Uint8Array => Buffer.from(text);
const lease = { leader: "c1", endpoint: "127.0.0.1:1", process: "ab".repeat(12), beat: 0, released: false };

describe("the keys of the store", () => {
  const cleanUp = new AsyncDisposableStack();
  let buckets: readonly KvBucket[];
  let servers: readonly string[];

  beforeAll(async () => {
    const nats = cleanUp.use(await startNatsServer());
    servers = nats.servers;
    buckets = await Promise.all(
      Array.from({ length: writers }, async (_, index) => {
        const bus = cleanUp.use(connectBus({ servers: nats.servers, name: `writer ${index}` }));
        return await NatsKvBucket.open(await bus.connection(signal), 1);
      }),
    );
  });
  afterAll(async () => {
    await cleanUp.disposeAsync();
  });

  /** All keys and their values. */
  async function contents(): Promise<ReadonlyMap<string, string>> {
    const found = new Map<string, string>();
    const complete = new AbortController();
    await buckets[0]?.watch(
      ({ key, value }) => void found.set(key, Buffer.from(value ?? []).toString()),
      () => complete.abort(),
      AbortSignal.any([complete.signal, signal]),
    );
    return found;
  }

  test("are created by only one of several concurrent writers, and the others learn that they are taken (F4)", async () => {
    const created = await Promise.all(
      buckets.map((bucket, index) => bucket.create("lease.1", bytes(`writer ${index}`), signal)),
    );
    const winners = created.flatMap(({ kind }, index) => (kind === "created" ? [index] : []));
    expect(winners).toHaveLength(1);
    expect(created.filter(({ kind }) => kind === "taken")).toHaveLength(writers - 1);
    expect((await contents()).get("lease.1")).toBe(`writer ${winners[0]}`);
  });

  test("that are removed disappear from the copies of all watchers, and are never created again", async () => {
    const [first, second, third] = buckets;
    const seen = new Map<string, string>();
    const stop = new AbortController();
    const complete = Promise.withResolvers<void>();
    const watching = second?.watchAll(
      ({ key, value }) => void (value === undefined ? seen.delete(key) : seen.set(key, Buffer.from(value).toString())),
      () => complete.resolve(),
      AbortSignal.any([stop.signal, signal]),
    );
    await complete.promise;
    await first?.create("epoch.1", bytes("old"), signal);
    await waitFor(() => seen.get("epoch.1") === "old", { signal, timeoutMs: 10_000, what: "the new key" });
    await third?.remove(["epoch.1"], signal);
    await waitFor(() => !seen.has("epoch.1"), { signal, timeoutMs: 10_000, what: "the removal" });
    expect(await first?.create("epoch.1", bytes("new"), signal)).toEqual({ kind: "taken" });
    stop.abort();
    await watching;
  });

  test("are never written again, not even with the same value (F4)", async () => {
    const [first, second] = buckets;
    expect(await first?.create("remap.r.1", bytes("as it was"), signal)).toMatchObject({ kind: "created" });
    for (const text of ["otherwise", "as it was"])
      expect(await second?.create("remap.r.1", bytes(text), signal)).toEqual({ kind: "taken" });
    expect((await contents()).get("remap.r.1")).toBe("as it was");
  });

  test("of a lease are renewed while the main thread is busy (F9)", async () => {
    const failures: unknown[] = [];
    await using renewal = new LeaseThread({
      bus: { servers, name: "lease" },
      intervalMs: 50,
      onError: (error) => failures.push(error),
    });
    await renewal.ready;
    expect(await buckets[0]?.create("lease.7", encodeEntry(lease, "writer"), signal)).toMatchObject({
      kind: "created",
    });
    renewal.hold("lease.7", lease, "writer", sharedNowMs());
    const busySinceMs = sharedNowMs();
    // The clock is read before the age, so a pause between them can't look like a renewal.
    const seesRenewal = (): boolean => sharedNowMs() - renewal.ageMs() > busySinceMs;
    let isRenewed = false;
    while (!isRenewed && sharedNowMs() < busySinceMs + busyMaxMs) isRenewed = seesRenewal();
    expect(isRenewed).toBe(true);
    renewal.release();
    await waitFor(async () => (await contents()).get("lease.7")?.includes('"released":true'), {
      signal,
      timeoutMs: 10_000,
      what: "the released lease",
    });
    expect(failures).toEqual([]);
  });

  test("of a lease are not written into a store that has lost the lease (F7)", async () => {
    const others = encodeEntry({ ...lease, process: "cd".repeat(12) }, "another writer");
    await buckets[0]?.create("lease.9", others, signal);
    const renewal = new LeaseThread({
      bus: { servers, name: "lease" },
      intervalMs: 50,
      onError: (error) => expect.unreachable(String(error)),
    });
    await renewal.ready;
    for (const key of ["lease.8", "lease.9"]) renewal.hold(key, lease, "writer", sharedNowMs());
    // The thread releases both leases before it ends.
    await renewal[Symbol.asyncDispose]();
    const stored = await contents();
    expect([stored.get("lease.8"), stored.get("lease.9")]).toEqual([undefined, Buffer.from(others).toString()]);
  });
});

test("a consumer that its server forgets never delivers old messages", { timeout: 60_000 }, async () => {
  await using nats = await startNatsServer();
  await using bus = connectBus({ servers: nats.servers, name: "consumer" });
  const limits = { maxAgeMs: 3_600_000, maxBytes: 1 << 20, duplicateWindowMs: 1_000, replicas: 1 };
  await bus.ensureStream({ name: "OLD", subjects: ["old.*"], ...limits }, signal);
  for (let n = 1; n <= 3; n++) await bus.publish("old.a", bytes(`message ${n}`), { messageId: String(n), signal });
  const { last, identity } = await bus.streamRange("OLD", signal);
  const consumed = bus.consume({ stream: "OLD", subject: "old.a", from: last + 1n, identity, signal, batchMax: 10 });
  const next = consumed[Symbol.asyncIterator]().next();
  const manager = await (await bus.connection(signal)).jetstreamManager();
  const forget = async (): Promise<boolean> => {
    for (const { name } of await consumersOf(manager, "OLD")) return await manager.consumers.delete("OLD", name);
    return false;
  };
  const [outcome] = await Promise.allSettled([
    next,
    waitFor(forget, { signal, timeoutMs: 10_000, what: "the consumer" }),
  ]);
  expect(outcome).toMatchObject({ status: "rejected", reason: { name: "BusError" } });
});

test("a watcher that lags behind misses no key while others are removed", async () => {
  const stop = AbortSignal.timeout(50_000);
  await using nats = await startNatsServer();
  await using bus = connectBus({ servers: nats.servers, name: "watcher" });
  const bucket = await NatsKvBucket.open(await bus.connection(stop), 1);
  // More than the server sends before it waits for the watcher.
  const keys = Array.from({ length: 200 }, (_, index) => `remap.r${index}.1`);
  await bucket.remove(["older"], stop);
  for (const key of ["old", ...keys]) await bucket.create(key, Buffer.alloc(100_000), stop);
  const seen = new Set<string>();
  const end = new AbortController();
  let removing: Promise<unknown> | undefined;
  await bucket.watchAll(
    ({ key, value }) => {
      // Their answers wait behind 20 MB of changes, and may time out. The watch shows the removal.
      removing ??= Promise.allSettled([bucket.removeMarkers(0), bucket.remove(["old"], stop)]);
      seen.add(key);
      if (key === "old" && value === undefined) end.abort();
    },
    () => undefined,
    AbortSignal.any([end.signal, stop]),
  );
  await removing;
  expect(keys.filter((key) => !seen.has(key)).length).toBe(0);
  await bucket.removeMarkers(0);
  expect(await bucket.extent()).toMatchObject({ keys: keys.length });
});

/** A store with many keys, of which every fourth was removed together with its marker. */
async function filledStore(stack: AsyncDisposableStack, stop: AbortSignal) {
  const nats = stack.use(await startNatsServer());
  const connection = await stack.use(connectBus({ servers: nats.servers, name: "watcher" })).connection(stop);
  const bucket = await NatsKvBucket.open(connection, 1);
  const manager = await connection.jetstreamManager();
  const all = Array.from({ length: 4 * pulledAtOnce }, (_, index) => `remap.r${index}.1`);
  for (const key of all) await bucket.create(key, Buffer.alloc(10_000), stop);
  for (let at = 1; at < all.length; at += 4) await manager.streams.deleteMessage("KV_baton", at + 1, false);
  const consumer = async () => (await consumersOf(manager, "KV_baton"))[0];
  return { connection, bucket, manager, consumer, keys: all.filter((_, index) => index % 4 !== 1) };
}

test("a watch completes in a store with removed keys, and continues if the server loses its consumer", async () => {
  const stop = AbortSignal.timeout(20_000);
  await using stack = new AsyncDisposableStack();
  const { bucket, manager, consumer, keys } = await filledStore(stack, stop);
  const seen: string[] = [];
  const end = new AbortController();
  const watching = bucket.watchAll(
    ({ key }) => void seen.push(key),
    () => void seen.push("complete"),
    end.signal,
  );
  const until = (last: string) => waitFor(() => seen.includes(last), { signal: stop, timeoutMs: 15_000, what: last });
  await until("complete");
  await manager.consumers.delete("KV_baton", (await consumer())?.name ?? "");
  await bucket.create("later", bytes(""), stop);
  await until("later");
  end.abort();
  await watching;
  expect(seen).toEqual([...keys, "complete", "later"]);
});

test("a reader of the store that pauses is sent only a few changes ahead", async () => {
  const stop = AbortSignal.timeout(20_000);
  await using stack = new AsyncDisposableStack();
  const { connection, consumer } = await filledStore(stack, stop);
  const source = { stream: "KV_baton", subjects: "$KV.baton.>" };
  const messages = pulledMessages(connection.jetstream(), source, () => undefined, stop);
  await messages.next();
  const isServed = async () => {
    const info = await consumer();
    return info?.num_waiting === 0 && info.delivered.consumer_seq;
  };
  expect(await waitFor(isServed, { signal: stop, timeoutMs: 10_000, what: "the first answer" })).toBe(pulledAtOnce);
  await messages.return();
});

test("a watch ends if the store is deleted and created again", async () => {
  const stop = AbortSignal.timeout(20_000);
  await using stack = new AsyncDisposableStack();
  const { connection, bucket, manager } = await filledStore(stack, stop);
  const complete = Promise.withResolvers<void>();
  const watching = bucket.watchAll(() => undefined, complete.resolve, stop).catch(String);
  await complete.promise;
  await manager.streams.delete("KV_baton");
  await NatsKvBucket.open(connection, 1);
  expect(await watching).toMatch(/created again|stream not found/);
});
