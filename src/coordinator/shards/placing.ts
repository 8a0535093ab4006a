/** Runs the placement of shards in a coordinator, and publishes the moves. */
import type { Bus } from "../../cluster/bus/bus.ts";
import { announceClusterEvent } from "../../cluster/bus/cluster-events.ts";
import type { DeciderOptions } from "../../core/placement/decider.ts";
import type { EpochLog } from "../../core/placement/epoch-log.ts";
import { type CopyMove, moveText } from "../../core/placement/move.ts";
import type { Logger } from "../../runtime/log.ts";
import { isAbort } from "../../runtime/retry.ts";
import { TrackerCandidates, type TrackerCandidatesOptions } from "./candidates.ts";
import { Duty, type Leadership } from "./duty.ts";
import { Placer } from "./placer.ts";

export interface PlacingOptions extends TrackerCandidatesOptions, Pick<DeciderOptions, "firstTrackers"> {
  /** Name of this coordinator. */
  readonly name: string;
  readonly shards: number;
  /** Without it, this coordinator is always on duty. */
  readonly leadership?: Leadership;
  readonly bus: Pick<Bus, "announce">;
  readonly log: Logger;
  readonly random: () => number;
  readonly onMove: (move: CopyMove) => void;
  /** How long to wait for a dedicated tracker to create the first epoch, milliseconds. */
  readonly beginMs?: number;
}

const defaultBeginMs = 30_000;

/** Places shards until the signal aborts. Throws errors that placement can't recover from. */
export async function placeShards(options: PlacingOptions, signal: AbortSignal): Promise<void> {
  const { name, bus, clock, onMove, leadership, beginMs = defaultBeginMs, ...parts } = options;
  const candidates = new TrackerCandidates(options);
  const duty = leadership && new Duty(leadership, options.membership, clock);
  const placer = new Placer({
    ...parts,
    isOnDuty: () => duty?.isOnDuty() ?? true,
    candidates,
    clock,
    onMoves: (epoch, moves) => {
      for (const move of moves) {
        onMove(move);
        announceClusterEvent(bus, "shard-placed", fieldsOf(move, epoch, name), clock.nowMs());
      }
    },
  });
  try {
    await waitForFirstEpoch(options.epochs, clock.timeout(beginMs, signal), signal);
    await Promise.all([candidates.run(signal), placer.run(signal)]);
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  }
}

/**
 * Waits for the first epoch. A tracker creates it from the configured trackers (SPEC H10), not from those that gossip
 * happens to know by then. If none does until `limit` aborts, the only possible trackers are those beside agents, which
 * start once an epoch names them.
 */
async function waitForFirstEpoch(epochs: EpochLog, limit: AbortSignal, signal: AbortSignal): Promise<void> {
  try {
    for await (const _ of epochs.changes(limit)) return;
  } catch (error) {
    signal.throwIfAborted();
    if (!isAbort(error, limit)) throw error;
  }
}

function fieldsOf(move: CopyMove, epoch: bigint, by: string): Readonly<Record<string, string | number>> {
  const { shard, role, from, to, reason } = move;
  const ends = { ...(from !== undefined && { from }), ...(to !== undefined && { to }) };
  return { shard, epoch: Number(epoch), by, role, ...ends, reason: reason.kind, text: moveText(move) };
}
