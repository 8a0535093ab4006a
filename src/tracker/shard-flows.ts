/**
 * The live and ended flows of a shard. Applies the rows of messages and the ends of flows, and collects the resulting
 * changes for watchers.
 */

import type { IpAddress } from "../core/flow/address.ts";
import {
  changedAtAt,
  directionMask,
  keyFromWords,
  kindAt,
  kindOf,
  longAt,
  rowWords,
  stateAt,
  writeLong,
} from "../core/flow/flow-words.ts";
import type { PackedRows } from "../core/flow/packed-rows.ts";
import type { FlowChanges } from "./flow-changes.ts";
import type { FlowSlab } from "./flow-slab.ts";
import { type FlowSlot, OwnerIndex } from "./owner-index.ts";
import { Tombstones } from "./tombstones.ts";

/**
 * Scratch row for a flow that ends. Its last two words hold the sequence of the message being applied. Sharing it is
 * safe because its use is synchronous.
 */
const closing = new Uint32Array(rowWords);

export class ShardFlows {
  readonly index = new OwnerIndex();
  readonly tombstones = new Tombstones();

  /** Sets the stream sequence of the message that causes the following changes. */
  begin(sequence: bigint): void {
    writeLong(closing, changedAtAt, sequence);
  }

  /** Applies a row of a `changes` message. */
  applyRow(owner: string, rows: PackedRows, row: number, changes: FlowChanges): void {
    const { words } = rows;
    const address = rows.addressOf(row);
    const at = rowWords * row;
    if (stateAt(words, at) !== "closed") {
      this.#put(owner, address, words, at);
      changes.share(address, owner, words, at);
      return;
    }
    const slab = this.index.slab(owner, address);
    const slot = slab?.slotOf(words, at);
    if (slab !== undefined && slot !== undefined) {
      this.closeAt({ owner, slab, slot }, changes);
      return;
    }
    for (let word = 0; word < changedAtAt; word++) closing[word] = words[at + word] ?? 0;
    this.#close(owner, address, changes);
  }

  /** Applies a row of a snapshot. Reports a change only if the row differs from the known state. */
  confirmRow(owner: string, rows: PackedRows, row: number, changes: FlowChanges): void {
    const { words } = rows;
    const address = rows.addressOf(row);
    const at = rowWords * row;
    if (stateAt(words, at) === "closed") return;
    const slab = this.index.slab(owner, address);
    const slot = slab?.slotOf(words, at);
    const isKnown = slab !== undefined && slot !== undefined && isUnchanged(slab, slot, words, at);
    this.#put(owner, address, words, at);
    if (!isKnown) changes.add(address, owner, words, at);
  }

  /** Stores the row of a live flow together with the sequence of the current message. */
  #put(owner: string, address: IpAddress, words: Uint32Array, at: number): void {
    words[at + changedAtAt] = closing[changedAtAt] ?? 0;
    words[at + changedAtAt + 1] = closing[changedAtAt + 1] ?? 0;
    this.index.put(owner, address, words, at);
    if (this.tombstones.size > 0) this.tombstones.delete(keyFromWords(address, words, at));
  }

  /** Ends a flow of this shard. */
  closeAt({ owner, slab, slot }: FlowSlot, changes: FlowChanges): void {
    for (let word = 0; word < changedAtAt; word++) closing[word] = slab.wordAt(slot, word);
    this.#close(owner, slab.address, changes);
  }

  /** Ends the flow whose row is in {@link closing}. */
  #close(owner: string, address: IpAddress, changes: FlowChanges): void {
    this.index.delete(owner, address, closing, 0);
    const key = keyFromWords(address, closing);
    this.tombstones.put({ key, owner, closedAt: longAt(closing, changedAtAt) });
    closing[kindAt] = kindOf(key.protocol, "closed") | ((closing[kindAt] ?? 0) & directionMask);
    changes.add(address, owner, closing, 0);
  }
}

/** Compares the state, the direction, the opening time and the generation. */
function isUnchanged(slab: FlowSlab, slot: number, words: Uint32Array, at: number): boolean {
  for (let word = kindAt; word < changedAtAt; word++) if (slab.wordAt(slot, word) !== words[at + word]) return false;
  return true;
}
