/** The tracker's metrics: applied messages, lag, look-ups and database faults. */
import { Counter, Gauge, Histogram, Registry } from "prom-client";
import { replicaPhases } from "../../src/core/placement/replica-phase.ts";
import type { StoreFaultKind } from "../../src/tracker/database-fault.ts";
import type { AppliedBatch } from "../../src/tracker/replica.ts";
import type { ShardCopyStatus } from "../../src/tracker/shard-copy.ts";

export interface TrackerMetrics {
  readonly registry: Registry;
  applied(batch: AppliedBatch): void;
  lookedUp(keys: number): void;
  storeFailed(kind: StoreFaultKind): void;
  epochMalformed(): void;
}

export interface TrackerState {
  readonly shards: () => readonly ShardCopyStatus[];
  /** Undefined: no epoch is known. */
  readonly epoch: () => bigint | undefined;
}

const batchSeconds = [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2];

export function trackerMetrics({ shards: status, epoch }: TrackerState): TrackerMetrics {
  const registry = new Registry();
  const registers = [registry];
  const perShard = (name: string, help: string, read: (shard: ShardCopyStatus) => number | undefined): void => {
    new Gauge({
      name,
      help,
      labelNames: ["shard"],
      registers,
      collect() {
        this.reset();
        for (const shard of status()) {
          const value = read(shard);
          if (value !== undefined) this.set({ shard: shard.shard }, value);
        }
      },
    });
  };
  perShard(
    "baton_tracker_lag_messages",
    "Messages of the stream that are not applied yet; absent if unknown.",
    (it) => it.lag,
  );
  perShard("baton_tracker_flows", "Live flows.", (it) => it.flows);
  perShard("baton_tracker_complete", "0 while messages are missing and snapshots are awaited.", (it) =>
    it.complete ? 1 : 0,
  );
  new Gauge({
    name: "baton_tracker_shards",
    help: "Copies of shards on this tracker, by phase.",
    labelNames: ["phase"],
    registers,
    collect() {
      const all = status();
      for (const phase of replicaPhases) this.set({ phase }, all.filter((it) => it.phase === phase).length);
    },
  });
  new Gauge({
    name: "baton_tracker_epoch",
    help: "Number of the epoch that the tracker follows; 0 if it knows none.",
    registers,
    collect() {
      this.set(Number(epoch() ?? 0n));
    },
  });
  const malformed = new Counter({
    name: "baton_tracker_epochs_malformed_total",
    help: "Invalid epoch records that were skipped.",
    registers,
  });
  const messages = new Counter({
    name: "baton_tracker_messages_total",
    help: "Messages applied and stored.",
    registers,
  });
  const skipped = new Counter({
    name: "baton_tracker_messages_skipped_total",
    help: "Invalid messages that were skipped.",
    registers,
  });
  const changes = new Counter({ name: "baton_tracker_changes_total", help: "Flow changes applied.", registers });
  const keys = new Counter({ name: "baton_tracker_looked_up_total", help: "Keys requested in look-ups.", registers });
  const faults = new Counter({
    name: "baton_tracker_store_faults_total",
    help: "Faults of the database, by kind.",
    labelNames: ["kind"],
    registers,
  });
  const duration = new Histogram({
    name: "baton_tracker_batch_seconds",
    help: "Time to apply and store one batch of messages.",
    buckets: batchSeconds,
    registers,
  });
  return {
    registry,
    applied(batch) {
      messages.inc(batch.messages);
      changes.inc(batch.changes);
      skipped.inc(batch.skipped);
      duration.observe(batch.tookMs / 1_000);
    },
    lookedUp: (count) => keys.inc(count),
    storeFailed: (kind) => faults.inc({ kind }),
    epochMalformed: () => malformed.inc(),
  };
}
