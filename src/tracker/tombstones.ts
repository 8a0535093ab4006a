/**
 * Recently ended flows, so that look-ups can answer "closed" instead of "absent". Their number is limited, and they
 * expire by stream messages instead of time, so that all copies of a shard stay equal.
 */
import { type FlowKey, flowKeyText } from "../core/flow/flow.ts";

export interface Tombstone {
  readonly key: FlowKey;
  readonly owner: string;
  /** Stream sequence of the message that ended the flow. */
  readonly closedAt: bigint;
}

/** Limit for one shard, about 10 MB. */
export const tombstonesMax = 50_000;
/** An ended flow is kept for this many stream messages: half an hour at 100 messages a second. */
export const tombstoneMessages = 200_000n;

export class Tombstones {
  /** In the order of `closedAt`. */
  readonly #byKey = new Map<string, Tombstone>();

  get size(): number {
    return this.#byKey.size;
  }

  get(key: FlowKey): Tombstone | undefined {
    return this.#byKey.get(flowKeyText(key));
  }

  put(tombstone: Tombstone): void {
    const text = flowKeyText(tombstone.key);
    this.#byKey.delete(text);
    this.#byKey.set(text, tombstone);
  }

  delete(key: FlowKey): boolean {
    return this.#byKey.delete(flowKeyText(key));
  }

  /** In the order in which they ended. */
  all(): Iterable<Tombstone> {
    return this.#byKey.values();
  }

  /** Removes flows that have expired at this stream sequence, and the oldest ones beyond the limit. */
  expire(sequence: bigint): void {
    for (const [text, tombstone] of this.#byKey) {
      if (this.#byKey.size <= tombstonesMax && tombstone.closedAt + tombstoneMessages >= sequence) break;
      this.#byKey.delete(text);
    }
  }
}
