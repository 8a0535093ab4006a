/** Operators' requests to move or unpin a shard. Each creates the next epoch, or is refused. */

import type { Bus } from "../../cluster/bus/bus.ts";
import { announceClusterEvent } from "../../cluster/bus/cluster-events.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import type { DetailedError } from "../../core/api/error.ts";
import type { ShardMove } from "../../core/api/requests.ts";
import type { Result } from "../../core/api/result.ts";
import type { Assignment, TrackerMember } from "../../core/placement/assignment.ts";
import type { EpochLog } from "../../core/placement/epoch-log.ts";
import { withLastMoves } from "../../core/placement/last-moves.ts";
import type { CopyMove } from "../../core/placement/move.ts";
import { type Moved, moveShard, trackersOf, unpinShard } from "../../core/placement/operator-move.ts";
import type { PeerReport } from "../../core/placement/peers.ts";
import { isCaughtUp } from "../../core/placement/replica-phase.ts";
import type { Clock } from "../../runtime/clock.ts";
import { livingTrackers } from "./candidates.ts";
import { createNext, type Next } from "./next-epoch.ts";

export interface ShardMovesOptions {
  readonly epochs: EpochLog;
  readonly bus: Pick<Bus, "announce">;
  readonly membership: Pick<Membership, "members">;
  /** Reports of all trackers that answer. */
  readonly reports: (signal: AbortSignal) => Promise<readonly PeerReport[]>;
  readonly audit: (action: string, entry: Readonly<Record<string, string>>) => void;
  readonly clock: Clock;
}

export class ShardMoves {
  readonly #options: ShardMovesOptions;

  constructor(options: ShardMovesOptions) {
    this.#options = options;
  }

  async order(move: ShardMove, by: string, signal: AbortSignal): Promise<Result<bigint>> {
    const compute = (current: Assignment): Promise<Next<undefined>> => this.#next(current, move, signal);
    const stored = await createNext(this.#options, compute, signal);
    if (!stored.ok) return stored;
    this.#publish(move, by, stored.value.epoch);
    return { ok: true, value: stored.value.epoch };
  }

  async #next(current: Assignment, move: ShardMove, signal: AbortSignal): Promise<Next<undefined>> {
    if (move.shard >= current.holders.length)
      return invalid(`there is no shard ${move.shard}: the last one is ${current.holders.length - 1}`);
    if (move.kind === "unpin") return outcome(unpinShard(current, move.shard));
    const reports = await this.#options.reports(signal);
    const target = this.#target(move.to, reports);
    if (target === "draining") return draining(move.to);
    if (target === undefined) return unknownMember(current, move.to, reports);
    const moved = outcome(moveShard(current, move.shard, target));
    if (!("next" in moved)) return moved;
    const isAnyWhole = reports.some(({ replicas }) => {
      const copy = replicas.get(move.shard);
      return (copy?.phase === "serving" || copy?.phase === "leaving") && isCaughtUp({ ...copy, taken: false });
    });
    const from = current.holders[move.shard]?.primary.name ?? "";
    const pinned: CopyMove = { shard: move.shard, role: "primary", from, to: move.to, reason: { kind: "pinned" } };
    if (isAnyWhole) return { ...moved, next: withLastMoves(moved.next, [pinned], this.#options.clock.nowMs()) };
    return {
      code: "SHARD_BEHIND",
      message: `shard ${move.shard} can't move yet, because none of its copies is complete and caught up: check them with "baton cluster shards"`,
    };
  }

  /** The target: a tracker that answers, or an agent that starts its tracker once an epoch names it. */
  #target(to: string, reports: readonly PeerReport[]): TrackerMember | "draining" | undefined {
    const member = livingTrackers(this.#options.membership.members()).find(({ name }) => name === to);
    if (member?.hosting === "draining") return "draining";
    const report = reports.find(({ name }) => name === to);
    const found = report ?? (member?.roles.includes("agent") ? member : undefined);
    return found && { name: found.name, endpoint: found.endpoint };
  }

  #publish(move: ShardMove, by: string, epoch: bigint): void {
    const { bus, audit, clock } = this.#options;
    const to = move.kind === "move" ? { to: move.to } : {};
    announceClusterEvent(
      bus,
      `shard-${move.kind}`,
      { shard: move.shard, epoch: Number(epoch), by, ...to },
      clock.nowMs(),
    );
    audit(`shard-${move.kind}`, { shard: String(move.shard), epoch: String(epoch), by, ...to });
  }
}

function outcome(moved: Moved): Next<undefined> {
  return moved.ok ? { next: moved.next, value: undefined } : { code: "NOTHING_TO_MOVE", message: moved.reason };
}

function draining(to: string): DetailedError {
  return {
    code: "UNKNOWN_MEMBER",
    message: `${to} is draining, because its host is to be taken offline: choose another member`,
  };
}

function unknownMember(current: Assignment, to: string, reports: readonly PeerReport[]): DetailedError {
  const answering = reports.map(({ name }) => name).sort();
  const known = trackersOf(current).has(to) ? `${to} does not answer` : `there is no member ${to}`;
  return { code: "UNKNOWN_MEMBER", message: `${known}; trackers that answer: ${answering.join(", ") || "none"}` };
}

function invalid(message: string): DetailedError {
  return { code: "INVALID_ARGUMENT", message };
}
