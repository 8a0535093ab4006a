/**
 * Ends a bucket change once all flows of the address have moved (SPEC K6): every agent that serves the address has
 * republished them, and every tracker assigned to the affected shards has stored them. Only the leader does this,
 * because only it knows the agents.
 */
import type { Bus } from "../../cluster/bus/bus.ts";
import { announceClusterEvent } from "../../cluster/bus/cluster-events.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { type Layout, shardsOf } from "../../core/flow/layout.ts";
import type { ShardPosition } from "../../core/node/state.ts";
import { type Assignment, holdersOf } from "../../core/placement/assignment.ts";
import type { EpochLog } from "../../core/placement/epoch-log.ts";
import { movingLayouts, settleBuckets } from "../../core/placement/operator-buckets.ts";
import type { PeerReport } from "../../core/placement/peers.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import { nextPulse } from "../../runtime/pulse.ts";
import { isAbort } from "../../runtime/retry.ts";
import type { Leader } from "../leader.ts";
import { republishedPositions } from "./moved-flows.ts";

export interface SettlingOptions {
  /** Name of this coordinator. */
  readonly name: string;
  readonly epochs: EpochLog;
  readonly bus: Pick<Bus, "announce">;
  readonly leader: () => Pick<Leader, "cluster"> | undefined;
  /** Reports of all trackers that answer. */
  readonly reports: (signal: AbortSignal) => Promise<readonly PeerReport[]>;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Pause between two checks. */
const checkPauseMs = 500;
const createMaxMs = 5_000;

/** Checks bucket changes until the signal aborts. */
export async function settleLayouts(options: SettlingOptions, signal: AbortSignal): Promise<void> {
  try {
    for (;;) {
      await checkChanges(options, signal);
      await nextPulse(options.clock, checkPauseMs, signal);
    }
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  }
}

async function checkChanges(options: SettlingOptions, signal: AbortSignal): Promise<void> {
  const { epochs, reports, log } = options;
  const moving = epochs.current === undefined ? [] : movingLayouts(epochs.current);
  const republished = moving.filter(([address, layout]) => positionsNow(options, address, layout) !== undefined);
  if (republished.length === 0) return;
  try {
    const known = await reports(signal);
    for (const [address, layout] of republished) {
      // Check again: agents may have disconnected while the trackers answered or the previous address was settled.
      const { current } = epochs;
      const positions = positionsNow(options, address, layout);
      if (current === undefined || positions === undefined) continue;
      if (haveApplied(current, shardsOf(address, layout, current.holders.length), positions, known))
        await settle(options, address, layout, signal);
    }
  } catch (error) {
    signal.throwIfAborted();
    log.warn({ error }, "could not check whether flows have moved; retrying");
  }
}

function positionsNow(
  { epochs, leader }: SettlingOptions,
  address: IpAddress,
  layout: Layout,
): readonly ShardPosition[] | undefined {
  const cluster = leader()?.cluster;
  if (epochs.current === undefined || cluster === undefined) return undefined;
  return republishedPositions(cluster, address, layout, epochs.current.holders.length);
}

/**
 * Whether every tracker assigned to one of the shards has applied its position. Standbys count too, because clients may
 * query them.
 */
export function haveApplied(
  assignment: Assignment,
  shards: readonly number[],
  positions: readonly ShardPosition[],
  reports: readonly PeerReport[],
): boolean {
  const wanted = new Map(positions.map(({ shard, sequence }) => [shard, sequence]));
  return shards.every((shard) =>
    holdersOf(assignment, shard).every(({ name }) => {
      const copy = reports.find((report) => report.name === name)?.replicas.get(shard);
      return copy?.phase === "serving" && copy.complete && copy.applied >= (wanted.get(shard) ?? 0n);
    }),
  );
}

async function settle(
  { name, epochs, bus, clock, log }: SettlingOptions,
  address: IpAddress,
  layout: Layout,
  signal: AbortSignal,
): Promise<void> {
  const next = epochs.current && settleBuckets(epochs.current, address, layout);
  if (next === undefined) return;
  const limit = clock.timeout(createMaxMs, signal);
  if ((await epochs.create(next, limit)) === "taken") return;
  const { buckets, generation } = layout;
  const epoch = Number(epochs.current?.epoch ?? next.epoch);
  log.info({ address, buckets, epoch }, "all flows of the address have moved");
  const fields = { address, buckets, generation, epoch, by: name };
  announceClusterEvent(bus, "address-settled", fields, clock.nowMs());
}
