import { expect, it, vi } from "vitest";
import type { ShardCounts } from "../../../src/cluster/rpc/client/tracker-queries.ts";
import { toServiceError } from "../../../src/cluster/rpc/codec/errors.ts";
import { ConnectionCounts, type CountingTrackers } from "../../../src/coordinator/watch/connection-counts.ts";
import { publicAddress as address } from "../../support/flows.ts";

const { signal } = new AbortController();
const rowsWith = (flows: number) => (flows === 0 ? [] : [{ address, owners: [{ owner: "vm-a", flows }] }]);
const shardWith = (shard: number, flows: number): ShardCounts => ({
  shard,
  cursor: "c",
  whole: true,
  addresses: rowsWith(flows),
});

it("a watching leader adds up an address's buckets, says when it can't count, and asks older trackers for all", async () => {
  const countChanges = vi
    .fn<CountingTrackers["countChanges"]>()
    .mockResolvedValueOnce({ shards: [shardWith(0, 2), shardWith(1, 3)], complete: false })
    .mockRejectedValueOnce(new Error("no tracker answers"))
    .mockResolvedValueOnce({ shards: [shardWith(1, 0)], complete: true })
    .mockRejectedValueOnce(toServiceError({ code: "UNSUPPORTED", message: "unknown call" }))
    .mockResolvedValueOnce({ shards: [shardWith(0, 0)], complete: true });
  const bucket = { address, owner: "vm-a", flows: 4, halfOpen: 0 };
  const count = async () => ({ counts: [bucket, bucket], positions: [], complete: true });
  const counts = new ConnectionCounts({ countChanges, count });
  const next = async () => (await counts.read(signal)).change;
  expect(await next()).toMatchObject({ connections: { rows: rowsWith(5) }, counting: "incomplete" });
  expect(await next()).toEqual({ counting: "failed" });
  expect(await next()).toMatchObject({ connections: { rows: rowsWith(2) }, counting: "complete" });
  expect(await next()).toMatchObject({ connections: { isWhole: true, rows: rowsWith(8) } });
  expect(await next()).toMatchObject({ connections: { isWhole: true, rows: [] } });
});
