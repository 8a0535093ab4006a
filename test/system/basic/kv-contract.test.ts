/** The contract of a key-value bucket, tested on NATS and on the in-memory implementation. */
import { randomUUID } from "node:crypto";
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { BusError } from "../../../src/cluster/bus/bus.ts";
import type { KvBucket, KvChange } from "../../../src/cluster/bus/kv.ts";
import { connectBus } from "../../../src/cluster/bus/nats.ts";
import { NatsKvBucket } from "../../../src/cluster/bus/nats-kv.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { MemoryKv, type MemoryKvBucket } from "../../support/memory-kv.ts";
import { startNatsServer } from "../../support/nats-server.ts";

interface Bench {
  /** Two clients of a new, empty bucket. */
  fresh(): Promise<readonly [KvBucket, KvBucket]>;
  interrupt(): Promise<void>;
  restore(): Promise<void>;
}

const signal = AbortSignal.timeout(120_000);
const bytes = (text: string): Uint8Array => Buffer.from(text);
const textOf = ({ key, value, revision }: KvChange): string =>
  `${revision} ${key}${value === undefined ? " removed" : `=${Buffer.from(value)}`}`;

describe.each([
  { name: "in memory", open: memoryBench },
  { name: "on NATS", open: natsBench },
])("a bucket $name", ({ open }) => {
  const cleanUp = new AsyncDisposableStack();
  let bench: Bench;
  let bucket: KvBucket;
  let other: KvBucket;

  beforeAll(async () => {
    bench = await open(cleanUp);
  });
  afterAll(() => cleanUp.disposeAsync());
  beforeEach(async () => {
    [bucket, other] = await bench.fresh();
  });

  const read = async (key: string): Promise<string | undefined> => {
    const found = await other.read(key);
    return found && textOf(found);
  };

  /** Starts a watch that ends with the test. The result waits for this number of changes and completions. */
  function watched(method: "watch" | "watchAll", keys?: string): (count: number) => Promise<readonly string[]> {
    const seen: string[] = [];
    const end = new AbortController();
    const onChange = (change: KvChange): void => void seen.push(textOf(change));
    const watching = other[method](onChange, () => seen.push("complete"), end.signal, keys);
    onTestFinished(() => {
      end.abort();
      return watching;
    });
    return (count) => waitFor(() => seen.length >= count && seen, { signal, timeoutMs: 10_000, what: "changes" });
  }

  test("lets exactly one of two writers create a key (F4)", async () => {
    const results = await Promise.all([bucket.create("k", bytes("a"), signal), other.create("k", bytes("b"), signal)]);
    expect(results.map(({ kind }) => kind).toSorted()).toEqual(["created", "taken"]);
    expect(await read("k")).toBe(results[0].kind === "created" ? "1 k=a" : "1 k=b");
  });

  test("reports a key as taken also to the writer that has created it before", async () => {
    await bucket.create("k", bytes("a"), signal);
    expect(await bucket.create("k", bytes("a"), signal)).toEqual({ kind: "taken" });
  });

  test("writes nothing after the signal has aborted", async () => {
    const aborted = AbortSignal.abort(new Error("too late"));
    await expect(bucket.create("k", bytes("a"), aborted)).rejects.toThrow("too late");
    await expect(bucket.remove(["k"], aborted)).rejects.toThrow("too late");
    expect(await other.extent()).toEqual({ keys: 0, revision: 0 });
  });

  test("keeps only the newest value of a renewed key, and renews also a key that is missing", async () => {
    expect(await read("k")).toBeUndefined();
    expect([await bucket.renew("k", bytes("a")), await bucket.renew("k", bytes("b"))]).toEqual([true, true]);
    expect(await read("k")).toBe("2 k=b");
    expect(await other.extent()).toEqual({ keys: 1, revision: 2 });
  });

  test("keeps the marker of a removed key until a watch has had it for long enough", async () => {
    await bucket.create("k", bytes("a"), signal);
    await bucket.remove(["k"], signal);
    await other.removeMarkers(0);
    await watched("watchAll")(2);
    await other.removeMarkers();
    expect([await read("k"), await other.extent()]).toEqual(["2 k=", { keys: 1, revision: 2 }]);
    expect(await other.removeMarkers(0)).toBe(false);
    expect([await read("k"), await other.extent()]).toEqual([undefined, { keys: 0, revision: 2 }]);
  });

  describe.each(["watch", "watchAll"] as const)("passes to %s", (method) => {
    test("only the completion if it is empty", async () => {
      expect(await watched(method)(1)).toEqual(["complete"]);
    });

    test("the newest values, the completion, and then every change in order", async () => {
      for (const key of ["a", "b"]) await bucket.create(key, bytes("x"), signal);
      await bucket.renew("a", bytes("y"));
      const seen = watched(method);
      await seen(3);
      await bucket.create("c", bytes("z"), signal);
      await bucket.remove(["b"], signal);
      expect(await seen(5)).toEqual(["2 b=x", "3 a=y", "complete", "4 c=z", "5 b removed"]);
    });
  });

  test("passes only the matching keys to a watch", async () => {
    for (const key of ["epoch.1", "lease.1", "epoch.1.x", "epoch.2"]) await bucket.create(key, bytes("x"), signal);
    expect(await watched("watch", "epoch.*")(3)).toEqual(["1 epoch.1=x", "4 epoch.2=x", "complete"]);
  });

  test("confirms nothing while it is unreachable, and finishes a create when it is back", async () => {
    await bucket.create("old", bytes("a"), signal);
    await bench.interrupt();
    const creating = bucket.create("new", bytes("b"), signal);
    await Promise.all([
      expect(bucket.renew("lease", bytes("c"))).resolves.toBe(false),
      expect(bucket.read("old")).resolves.toBeUndefined(),
      expect(bucket.remove(["gone"], signal)).rejects.toBeInstanceOf(BusError),
      expect(bucket.extent()).rejects.toThrow(),
    ]);
    await bench.restore();
    expect(await creating).toEqual({ kind: "created" });
    expect(await bucket.read("new")).toMatchObject({ key: "new" });
  });
});

async function memoryBench(): Promise<Bench> {
  let clients: readonly MemoryKvBucket[] = [];
  return {
    async fresh() {
      const server = new MemoryKv(systemClock);
      const pair = [server.connect(), server.connect()] as const;
      clients = pair;
      return pair;
    },
    async interrupt() {
      for (const client of clients) client.cutOff();
    },
    async restore() {
      for (const client of clients) client.restore();
    },
  };
}

async function natsBench(cleanUp: AsyncDisposableStack): Promise<Bench> {
  const server = cleanUp.use(await startNatsServer());
  const one = cleanUp.use(connectBus({ servers: server.servers, name: "one" }));
  const two = cleanUp.use(connectBus({ servers: server.servers, name: "two" }));
  return {
    async fresh() {
      const name = randomUUID();
      const first = await NatsKvBucket.open(await one.connection(signal), 1, name);
      return [first, await NatsKvBucket.open(await two.connection(signal), 1, name)];
    },
    interrupt: () => server.kill(),
    restore: () => server.start(),
  };
}
