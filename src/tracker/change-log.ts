/**
 * The latest changes of one copy of a shard. A watcher that reconnects resumes from them.
 *
 * A position is valid only together with the history that issued it. A rebuilt copy or a restarted tracker starts a new
 * history, because the same sequence number may then stand for different changes.
 */
import { randomBytes } from "node:crypto";
import type { Flow } from "../core/flow/flow.ts";
import type { ChangeQuery, FlowChanges } from "./flow-changes.ts";
import type { FlowFeed } from "./replica.ts";

/** Changes kept for one shard. With 100,000 changes a second in 32 shards, they cover the last six seconds. */
export const loggedChangesMax = 20_000;

interface Logged {
  readonly sequence: bigint;
  readonly changes: FlowChanges;
}

export class ChangeLog implements FlowFeed {
  #history = freshHistory();
  /** Oldest first. */
  #messages: Logged[] = [];
  #changes = 0;
  /** The log holds every change after this sequence. */
  #completeAfter = 0n;

  get history(): bigint {
    return this.#history;
  }

  changed(changes: FlowChanges, sequence: bigint): void {
    this.#messages.push({ sequence, changes });
    this.#changes += changes.length;
    let dropped = 0;
    for (const { sequence: oldest, changes: removed } of this.#messages) {
      if (this.#changes <= loggedChangesMax) break;
      this.#changes -= removed.length;
      this.#completeAfter = oldest;
      dropped++;
    }
    if (dropped > 0) this.#messages = this.#messages.slice(dropped);
  }

  reset(): void {
    this.#history = freshHistory();
    this.#messages = [];
    this.#changes = 0;
    this.#completeAfter = 0n;
  }

  moved(): void {
    this.reset();
  }

  /** The logged changes stay valid. */
  layoutsChanged(): void {}

  /**
   * Matching changes after a position, in order. Undefined if the log does not reach back to the position, or if the
   * position belongs to another history.
   */
  since(history: bigint, sequence: bigint, query: ChangeQuery): readonly Flow[] | undefined {
    if (history !== this.#history || sequence < this.#completeAfter) return undefined;
    return this.#messages
      .filter((message) => message.sequence > sequence)
      .flatMap(({ changes }) => [...changes.matching(query)]);
  }
}

/** Never 0, because 0 may stand for an absent number. */
function freshHistory(): bigint {
  return randomBytes(8).readBigUInt64BE() | 1n;
}
