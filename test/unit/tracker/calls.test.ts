/** What a tracker answers to single calls about a shard that it lacks, that lags, or whose layout changes. */

import { describe, expect, it } from "vitest";
import {
  type ListReplicasRequest,
  type TransferShardRequest,
  WatchFlowsRequest,
} from "../../../src/cluster/gen/baton/v1/tracker.ts";
import type { CallContext } from "../../../src/cluster/rpc/server/handler.ts";
import { flowsPerPage, transfersMax, unreadChangesMax } from "../../../src/cluster/rpc/tracker-limits.ts";
import { ChangeLog } from "../../../src/tracker/change-log.ts";
import { DatabaseFault } from "../../../src/tracker/database-fault.ts";
import type { FlowChanges } from "../../../src/tracker/flow-changes.ts";
import type { FlowFeed, ShardReplica } from "../../../src/tracker/replica.ts";
import { listReplicas, shardTransfers } from "../../../src/tracker/server/tracker-shards.ts";
import { caughtUp, checkPlace, missedError, shardAsked } from "../../../src/tracker/server/tracker-wait.ts";
import { watchFlows } from "../../../src/tracker/server/tracker-watch.ts";
import { ShardTable } from "../../../src/tracker/table.ts";
import type { Tracker } from "../../../src/tracker/tracker.ts";
import { flowOf, publicAddress, rowOf } from "../../support/flows.ts";
import { packed } from "../../support/packed.ts";
import { assignmentOf } from "../core/placement/drafts.ts";

const context: CallContext = {
  signal: new AbortController().signal,
  deadlineMs: Infinity,
  caller: undefined,
  peer: () => "",
};

/** It has the only shard of its cluster, in epoch 7. */
function serving(more: Partial<Tracker> = {}) {
  const table = new ShardTable();
  const feeds: FlowFeed[] = [];
  const replica = {
    shard: 0,
    table,
    reached: async (sequence) => sequence <= table.sequence,
    subscribe(feed): Disposable {
      feeds.push(feed);
      return { [Symbol.dispose]: () => void feeds.pop() };
    },
  } as Partial<ShardReplica> as ShardReplica;
  const tracker = {
    shards: 1,
    assignment: assignmentOf("a", 7n),
    replica: (shard) => (shard === 0 ? replica : undefined),
    changesOf: (_shard) => new ChangeLog(),
    elsewhere: (_shard) => ({ epoch: 7n, tracker: { name: "b", endpoint: "b:1" } }),
    ...more,
  } as Tracker;
  const open = (count: number): void => {
    const sequence = table.sequence + 1n;
    const rows = Array.from({ length: count }, (_, port) => rowOf(port));
    const applied = table.apply(
      sequence,
      packed({
        instance: "a",
        boot: "b".repeat(32),
        shard: 0,
        sequence,
        body: { kind: "changes", rows, coalesced: [] },
      }),
    );
    if (applied.kind === "applied") feeds[0]?.changed(applied.changes, sequence);
  };
  const watch = (request: Partial<WatchFlowsRequest> = {}, signal = context.signal) =>
    watchFlows(
      tracker,
      { ...WatchFlowsRequest.decode(new Uint8Array()), address: publicAddress, ...request },
      { ...context, signal },
    );
  return { tracker, replica, feeds, open, watch };
}

it.each<[string, number, Partial<Tracker>]>([
  ["there is no shard 1", 1, {}],
  ["in epoch 7, b at b:1 serves it", 1, { shards: 2 }],
  ["no tracker serves it yet", 1, { shards: 2, elsewhere: () => ({ epoch: 7n, tracker: undefined }) }],
  ["does not know yet", 1, { shards: 2, elsewhere: () => ({ epoch: undefined, tracker: undefined }) }],
  ["have not reached the requested positions: 0;", 0, {}],
])("a call is refused with: %s", async (message, shard, more) => {
  await expect(
    caughtUp(
      serving(more).tracker,
      shard,
      [0, 1].map((one) => ({ shard: one, sequence: 1n })),
      context,
    ),
  ).rejects.toThrow(message);
});

it("a caller whose shard has moved during its wait learns the new holder (H4)", () => {
  expect(missedError(serving().tracker, [{ shard: 1, sequence: 1n }])).toMatchObject({
    code: "SHARD_MOVED",
    details: { leader: "b:1" },
  });
});

it.each([
  [0, "epoch 8 changes"],
  [1, "epoch 7 changes"],
])("a tracker with layout %i refuses a caller that is behind the instances: %s", async (generation, message) => {
  const layouts = new Map([[publicAddress, { buckets: 1, generation }]]);
  const { tracker, replica, watch } = serving({ assignment: { ...assignmentOf("a", 7n), layouts } });
  replica.table.restorePlace({ address: publicAddress, buckets: 1, bucket: 0, generation: 1 });
  await expect(watch().next()).rejects.toThrow(message);
  expect(() => checkPlace(tracker, replica, publicAddress, { buckets: 1, generation: 0 })).toThrow(message);
  expect(() => shardAsked(tracker, publicAddress, { buckets: 1, generation: 1 }, 5)).toThrow("found 5");
});

describe("a watch", () => {
  it.each([
    [true, "a", 0],
    [true, "", 1],
    [false, "a", 1],
  ])("with acceptPacked: %s and the owner %j gets %i unpacked flows", async (acceptPacked, owner, unpacked) => {
    const { open, watch } = serving();
    open(1);
    const { value } = await watch({ acceptPacked, owner }).next();
    expect([value.content.value.flows.length, value.packed === undefined]).toEqual([unpacked, unpacked === 1]);
  });

  it("gets a new position only with the last page of a change (L1)", async () => {
    const { open, watch, feeds } = serving();
    const pages = watch();
    await pages.next();
    feeds[0]?.layoutsChanged(new Set());
    for (const before of [0n, 1n]) {
      open(flowsPerPage + 1);
      for (const sequence of [before, before + 1n])
        expect((await pages.next()).value).toMatchObject({
          snapshotComplete: false,
          content: { value: { positions: [{ sequence }] } },
        });
    }
  });

  const flood = {
    length: unreadChangesMax + 1,
    matching: () => Array(unreadChangesMax + 1).fill(flowOf(1, "a")),
  } as unknown as FlowChanges;
  it.each<[string, (feed: FlowFeed, caller: AbortController) => void]>([
    ["being rebuilt", (feed) => feed.reset()],
    ["b at b:1 serves it", (feed) => feed.moved()],
    ["changes the buckets", (feed) => feed.layoutsChanged(new Set([publicAddress]))],
    ["changes unread", (feed) => feed.changed(flood, 1n)],
    ["aborted", (_feed, caller) => caller.abort()],
  ])("that waits for changes ends with: %s", async (message, end) => {
    const { watch, feeds } = serving();
    const caller = new AbortController();
    const pages = watch({}, caller.signal);
    await pages.next();
    setImmediate(() => end(feeds[0] as FlowFeed, caller));
    await expect(pages.next()).rejects.toThrow(message);
    expect(feeds).toEqual([]);
  });
});

describe("a transfer", () => {
  function sender(error?: Error) {
    const send = shardTransfers(serving().tracker, {
      async *rows() {
        yield [];
        if (error) throw error;
      },
    });
    return (shard = 0, signal = context.signal) =>
      send({ shard } satisfies TransferShardRequest, { ...context, signal });
  }

  it("is refused while four others run, and is marked as complete only at its end", async () => {
    const start = sender();
    const running = Array.from({ length: transfersMax }, () => start());
    for (const transfer of running) await transfer.next();
    await expect(start().next()).rejects.toThrow("already sending");
    await running[0]?.return(undefined);
    expect(await Array.fromAsync(start())).toMatchObject([{ complete: false }, { complete: true }]);
    expect(await Array.fromAsync(start(0, AbortSignal.abort()))).toEqual([]);
  });

  it.each([
    ["shard: ", -1, undefined],
    ["there is no shard", 1, undefined],
    ["can't read its database", 0, new DatabaseFault("failed", "")],
    ["a bug", 0, new Error("a bug")],
  ])("fails with: %s", async (message, shard, error) => {
    await expect(Array.fromAsync(sender(error)(shard))).rejects.toThrow(message);
  });
});

it("a tracker lists the requested copies, or else all", () => {
  const status = {
    phase: "serving",
    lag: 0,
    flows: 0,
    complete: true,
    committed: 0n,
    applied: 0n,
    copySource: undefined,
  } as const;
  const { tracker } = serving({ status: () => [0, 1].map((shard) => ({ ...status, shard })) });
  const answers = [[], [1], [-1]].map((shards) => listReplicas(tracker, { shards } satisfies ListReplicasRequest));
  expect(
    answers.map((answer) => (answer.ok ? answer.value.replicas.map(({ shard }) => shard) : answer.error.code)),
  ).toEqual([[0, 1], [1], "INVALID_ARGUMENT"]);
});
