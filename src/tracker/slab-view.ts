/**
 * The flows of a slab as of one moment, which can be read in steps while the slab changes.
 *
 * Copying all flows would block the event loop while the system allocates the memory. The view therefore reads the slab
 * itself. Before the slab changes a slot, it notifies the view, which saves the old entry if it has not been read yet.
 */

import { type IpAddress, writeIpAddressWords } from "../core/flow/address.ts";
import type { FlowDirection, FlowKey, LiveFlowState } from "../core/flow/flow.ts";
import { peerWords } from "../core/flow/flow-words.ts";

/** The data of a flow besides its key. */
export interface FlowFacts {
  readonly state: LiveFlowState;
  readonly openedAtMs: number;
  readonly generation: bigint;
  readonly direction: FlowDirection | undefined;
  /** Stream sequence of the last message that reported the flow. */
  readonly changedAt: bigint;
}

/** The part of a slab that its views use. */
export interface ReadableSlab {
  readonly size: number;
  copy(): ReadableSlab;
  keyAt(slot: number): FlowKey;
  factsAt(slot: number): FlowFacts;
  wordAt(slot: number, word: number): number;
}

export interface SlabEntry {
  readonly key: FlowKey;
  readonly facts: FlowFacts;
}

/** Non-matching slots after which the reader can pause. Skipping them takes a fraction of a millisecond. */
export const passedMax = 8_192;

/** If more than this many unread entries change, the view copies the slab after all, which then takes less memory. */
export const keptMax = 20_000;

export class SlabView implements Iterable<SlabEntry | undefined> {
  /** The old entries of changed slots. Undefined: the old entry did not match. */
  readonly #kept = new Map<number, SlabEntry | undefined>();
  readonly #size: number;
  readonly #peer: Uint32Array | undefined;
  #slab: ReadableSlab;
  #isCopied = false;
  #next = 0;

  /** With `peer`, only flows of this peer. */
  constructor(slab: ReadableSlab, peer?: IpAddress) {
    this.#slab = slab;
    this.#size = slab.size;
    if (peer === undefined) return;
    this.#peer = new Uint32Array(peerWords);
    writeIpAddressWords(peer, this.#peer);
  }

  /** The view still has to read from the slab, and needs to be notified of changes. */
  get isOpen(): boolean {
    return this.#next < this.#size && !this.#isCopied;
  }

  /** Call it before the slot is changed. */
  keep(slot: number): void {
    if (!this.isOpen || slot < this.#next || slot >= this.#size || this.#kept.has(slot)) return;
    if (this.#kept.size < keptMax) {
      this.#kept.set(slot, this.#entryAt(slot));
      return;
    }
    this.#slab = this.#slab.copy();
    this.#isCopied = true;
  }

  /**
   * Can be iterated only once, because entries are not kept after reading. Yields undefined after {@link passedMax}
   * skipped slots, so that the reader can pause.
   */
  *[Symbol.iterator](): Generator<SlabEntry | undefined, void, undefined> {
    let passed = 0;
    try {
      while (this.#next < this.#size) {
        const slot = this.#next;
        const entry = this.#kept.has(slot) ? this.#kept.get(slot) : this.#entryAt(slot);
        this.#kept.delete(slot);
        this.#next++;
        passed = entry === undefined ? passed + 1 : 0;
        if (entry === undefined && passed < passedMax) continue;
        passed = 0;
        yield entry;
      }
    } finally {
      this.close();
    }
  }

  /** Ends reading. The slab no longer has to notify this view. */
  close(): void {
    this.#next = this.#size;
    this.#kept.clear();
  }

  /** Undefined: the flow does not match. */
  #entryAt(slot: number): SlabEntry | undefined {
    if (!this.#isWanted(slot)) return undefined;
    return { key: this.#slab.keyAt(slot), facts: this.#slab.factsAt(slot) };
  }

  /**
   * Compares only words. Creating an object for every flow that does not match would cost more than the rest of a scan.
   */
  #isWanted(slot: number): boolean {
    const peer = this.#peer;
    if (peer === undefined) return true;
    // Starts with the last word, because IPv4 addresses differ only there.
    for (let word = peerWords - 1; word >= 0; word--) if (this.#slab.wordAt(slot, word) !== peer[word]) return false;
    return true;
  }
}
