/** Prometheus metrics of a coordinator. */
import { Counter, Gauge, Histogram, Registry } from "prom-client";
import type { Leader } from "../../src/coordinator/leader.ts";
import { type Remap, remapPhases } from "../../src/core/api/remap.ts";
import type { CopyMove } from "../../src/core/placement/move.ts";
import { stallOf } from "../../src/core/remap/stall-watch.ts";

const switchBucketsMs = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 5_000];
const storeBucketsMs = [1, 2, 5, 10, 20, 50, 100, 500, 1_000];

export interface CoordinatorMetrics {
  readonly registry: Registry;
  noteRemap(remap: Remap): void;
  noteWrite(ms: number): void;
  /** Counts a dropped message about a remap or for the audit. */
  noteDrop(): void;
  noteMove(move: CopyMove): void;
}

export interface CoordinatorGauges {
  readonly leader: () => Leader | undefined;
  /** Number of the newest known epoch; undefined if there is none. */
  readonly epoch: () => bigint | undefined;
}

export function coordinatorMetrics(present: CoordinatorGauges): CoordinatorMetrics {
  const registry = new Registry();
  const registers = [registry];
  gauges(present, registers);
  const moves = new Counter({
    name: "baton_placement_moves_total",
    help: "Copies and primaries of shards that this coordinator has moved, by reason",
    labelNames: ["reason"],
    registers,
  });
  const switches = new Histogram({
    name: "baton_switch_ms",
    help: "Duration of a switch, from the first request to a gateway until the source's acknowledgement, milliseconds",
    buckets: switchBucketsMs,
    registers,
  });
  const ended = new Counter({
    name: "baton_remaps_ended_total",
    help: "Remaps that ended, by outcome",
    labelNames: ["outcome"],
    registers,
  });
  const writes = new Histogram({
    name: "baton_store_write_ms",
    help: "Time until the store acknowledged a write, milliseconds",
    buckets: storeBucketsMs,
    registers,
  });
  const dropped = new Counter({
    name: "baton_events_dropped_total",
    help: "Messages about remaps and for the audit that were dropped because too many waited for NATS",
    registers,
  });
  const measured = new Set<string>();
  return {
    registry,
    noteRemap(remap) {
      if (remap.switchMs !== undefined && !measured.has(remap.id)) {
        measured.add(remap.id);
        switches.observe(remap.switchMs);
      }
      if (remap.outcome === undefined) return;
      measured.delete(remap.id);
      ended.inc({ outcome: remap.outcome });
    },
    noteWrite: (ms) => writes.observe(ms),
    noteDrop: () => dropped.inc(),
    noteMove: ({ reason }) => moves.inc({ reason: reason.kind }),
  };
}

function gauges({ leader, epoch }: CoordinatorGauges, registers: Registry[]): void {
  new Gauge({
    name: "baton_leading",
    help: "1 while this coordinator leads",
    registers,
    collect() {
      this.set(leader() === undefined ? 0 : 1);
    },
  });
  new Gauge({
    name: "baton_remaps",
    help: "Remaps by phase; 0 at a coordinator that does not lead",
    labelNames: ["phase"],
    registers,
    collect() {
      const remaps = [...(leader()?.cluster.remaps.values() ?? [])];
      for (const phase of remapPhases)
        this.set({ phase }, remaps.filter(({ record }) => record.phase.kind === phase).length);
    },
  });
  new Gauge({
    name: "baton_remap_stalled",
    help: "1 for each drain whose old connections don't work, with the place at which their packets are lost",
    labelNames: ["address", "source", "place", "node"],
    registers,
    collect() {
      this.reset();
      for (const state of leader()?.cluster.openRemaps() ?? []) {
        const { address, source } = state.record;
        const stall = stallOf(state);
        if (stall !== undefined) this.set({ address, source, place: stall.place, node: stall.node }, 1);
      }
    },
  });
  new Gauge({
    name: "baton_node_streams",
    help: "Connected nodes by kind; 0 at a coordinator that does not lead",
    labelNames: ["kind"],
    registers,
    collect() {
      const nodes = [...(leader()?.cluster.nodes.values() ?? [])].filter(({ connected }) => connected);
      for (const kind of ["agent", "gateway"]) this.set({ kind }, nodes.filter((node) => node.kind === kind).length);
    },
  });
  new Gauge({
    name: "baton_nodes_held_back",
    help: "Nodes that are held back and get no new state, because the store can't explain the one that they have",
    registers,
    collect() {
      this.set(leader()?.cluster.unexplained().length ?? 0);
    },
  });
  new Gauge({
    name: "baton_epoch",
    help: "Number of the newest epoch that this coordinator knows",
    registers,
    collect() {
      this.set(Number(epoch() ?? 0n));
    },
  });
}
