/** The epoch log on a real store, from which old epochs were removed. */

import { expect, test } from "vitest";
import { encodeEpoch, epochKey } from "../../../src/cluster/bus/epoch-record.ts";
import { KvEpochLog } from "../../../src/cluster/bus/kv-epoch-log.ts";
import { connectBus } from "../../../src/cluster/bus/nats.ts";
import { NatsKvBucket } from "../../../src/cluster/bus/nats-kv.ts";
import { assignShards } from "../../../src/core/placement/next-assignment.ts";
import { startNatsServer } from "../../support/nats-server.ts";
import { quietLog } from "../../support/tracker.ts";

const shards = 4;
const trackers = [{ name: "tracker1", endpoint: "10.77.0.31:7410" }];
const newest = 1_200n;
const firstKept = 201n;

test("no epoch is created before all stored ones are read, so that removed numbers are not used again (H7)", async () => {
  const signal = AbortSignal.timeout(20_000);
  await using cleanUp = new AsyncDisposableStack();
  const nats = cleanUp.use(await startNatsServer());
  const bus = cleanUp.use(connectBus({ servers: nats.servers, name: "test" }));
  const bucket = await NatsKvBucket.open(await bus.connection(signal), 1);
  for (const epoch of [firstKept, newest])
    await bucket.create(epochKey(epoch), encodeEpoch(assignShards(epoch, shards, trackers), "another"), signal);

  const epochs = new KvEpochLog({ bus, replicas: 1, shards, log: quietLog, onMalformed: (key) => expect.fail(key) });
  const stop = new AbortController();
  const creating = epochs.create(assignShards(1n, shards, trackers), signal);
  const running = epochs.run(stop.signal);
  expect(await creating).toBe("taken");
  expect(epochs.current?.epoch).toBe(newest);
  expect(await bucket.create(epochKey(1n), new Uint8Array(), signal)).toMatchObject({ kind: "created" });
  stop.abort();
  await running;
}, 30_000);

test("a log stores the epoch that the store has lost, unless it may only read", async () => {
  const signal = AbortSignal.timeout(20_000);
  await using cleanUp = new AsyncDisposableStack();
  const nats = cleanUp.use(await startNatsServer());
  const bus = cleanUp.use(connectBus({ servers: nats.servers, name: "test" }));
  const bucket = await NatsKvBucket.open(await bus.connection(signal), 1);
  const follow = (epoch: bigint, isReadOnly: boolean): KvEpochLog => {
    const remembered = assignShards(epoch, shards, trackers);
    const log = new KvEpochLog({ bus, shards, remembered, isReadOnly, log: quietLog, onMalformed: expect.fail });
    const stop = new AbortController();
    const running = log.run(stop.signal);
    cleanUp.defer(async () => {
      stop.abort();
      await running;
    });
    return log;
  };

  // `create` waits until the log has read the store.
  expect(await follow(9n, true).create(assignShards(1n, shards, trackers), signal)).toBe("taken");
  follow(5n, false);
  await expect.poll(() => bucket.read(epochKey(5n)), { timeout: 15_000 }).toBeDefined();
  expect(await bucket.read(epochKey(9n))).toBeUndefined();
}, 30_000);
