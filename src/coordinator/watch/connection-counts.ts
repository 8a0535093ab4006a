/** Follows the numbers of connections of all addresses. The trackers send only those that have changed. */
import type { TrackerClient } from "../../cluster/rpc/client/tracker-client.ts";
import type { ShardCounts } from "../../cluster/rpc/client/tracker-queries.ts";
import { fromServiceError } from "../../cluster/rpc/codec/errors.ts";
import {
  type AddressConnections,
  addOwners,
  type ClusterChange,
  connectionsOf,
  type Owners,
  wholeTable,
} from "../../core/api/cluster-change.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Answer } from "./repeated-read.ts";

export type CountingTrackers = Pick<TrackerClient, "count" | "countChanges">;

const deadlineMs = 3_000;
const slowPauseMs = 1_000;
/** The pause for each row of an answer, which limits the leader's work. Older trackers send all rows each time. */
const rowPauseMs = { changed: 0.05, all: 1 } as const;

export class ConnectionCounts {
  readonly #trackers: CountingTrackers;
  readonly #cursors = new Map<number, string>();
  /** By address and shard. An address with several buckets has flows in several shards. */
  readonly #owners = new Map<IpAddress, Map<number, Owners>>();

  constructor(trackers: CountingTrackers) {
    this.#trackers = trackers;
  }

  async read(signal: AbortSignal): Promise<Answer> {
    try {
      return await this.#readChanges(signal).catch((error: unknown) => {
        if (fromServiceError(error).code !== "UNSUPPORTED") throw error;
        return this.#readAll(signal);
      });
    } catch {
      return { change: { counting: "failed" }, pauseMs: slowPauseMs };
    }
  }

  async #readChanges(signal: AbortSignal): Promise<Answer> {
    const isWhole = this.#cursors.size === 0;
    const { shards, complete } = await this.#trackers.countChanges(this.#cursors, { signal, deadlineMs });
    const changed = new Set(this.#forget(new Set(shards.filter(({ whole }) => whole).map(({ shard }) => shard))));
    for (const counts of shards) this.#take(counts, changed);
    const [rows, removed]: [AddressConnections[], IpAddress[]] = [[], []];
    for (const address of changed) {
      const parts = [...(this.#owners.get(address)?.values() ?? [])];
      if (parts.length > 0) rows.push({ address, owners: parts.reduce(addOwners) });
      else if (this.#owners.delete(address)) removed.push(address);
    }
    const change = { connections: { isWhole, rows, removed }, ...countingOf(complete) };
    return { change, pauseMs: changed.size * rowPauseMs.changed };
  }

  async #readAll(signal: AbortSignal): Promise<Answer> {
    this.#cursors.clear();
    this.#owners.clear();
    const { counts, complete } = await this.#trackers.count({}, { signal, deadlineMs });
    const change = { connections: wholeTable(connectionsOf(counts)), ...countingOf(complete) };
    return { change, pauseMs: Math.max(slowPauseMs, counts.length * rowPauseMs.all) };
  }

  /** Yields the addresses that had flows in these shards. */
  *#forget(shards: ReadonlySet<number>): Generator<IpAddress> {
    if (shards.size === 0) return;
    for (const [address, parts] of this.#owners)
      for (const shard of parts.keys()) if (shards.has(shard) && parts.delete(shard)) yield address;
  }

  #take({ shard, cursor, addresses }: ShardCounts, changed: Set<IpAddress>): void {
    this.#cursors.set(shard, cursor);
    for (const { address, owners } of addresses) {
      const parts = this.#owners.get(address) ?? new Map<number, Owners>();
      if (owners.length === 0) parts.delete(shard);
      else this.#owners.set(address, parts.set(shard, owners));
      changed.add(address);
    }
  }
}

function countingOf(complete: boolean): ClusterChange {
  return { counting: complete ? "complete" : "incomplete" };
}
