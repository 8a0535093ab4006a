/**
 * The flows of one owner at one address in packed form: 48 bytes each plus an entry in a hash table, and no objects. A
 * million of them cost the garbage collector nothing, and a look-up creates an object only for the flow that it finds.
 *
 * Flows fill the slots from 0 without gaps. Invariants: the hash table finds every slot below `size` by its key.
 * Deleting a flow moves the last one into its slot.
 */

import { randomInt } from "node:crypto";
import type { IpAddress } from "../core/flow/address.ts";
import type { FlowDirection, FlowKey, LiveFlowState } from "../core/flow/flow.ts";
import {
  changedAtAt,
  directionAt,
  factsMask,
  generationAt,
  keyFromWords,
  keyWords,
  kindAt,
  longAt,
  openedAtAt,
  rowWords,
  stateAt,
  timeAt,
} from "../core/flow/flow-words.ts";
import { slotOfWords } from "../core/flow/key-digest.ts";
import type { FlowFacts } from "./slab-view.ts";
import { SlabView } from "./slab-view.ts";

const firstCapacity = 4;
const growth = 1.5;
/** After bulk loading, a slab has room for 1/spareParts more flows before it grows. */
const spareParts = 16;
/** Below this capacity a slab grows by a larger factor, which costs little memory and saves many steps. */
const [smallCapacity, smallGrowth] = [1_024, 4];
/** Hash table entries per slot. More entries need more memory, fewer make searches longer. */
const placesPerSlot = 1.5;

/**
 * Random, because peers choose their addresses and ports and could cause hash collisions if they knew this number. No
 * answer of a table depends on it.
 */
const hashSeed = randomInt(0x7fff_ffff);

/** The key that is searched for. Sharing the buffer is safe because a look-up is synchronous. */
const wanted = new Uint32Array(keyWords);

export class FlowSlab {
  readonly address: IpAddress;
  #size = 0;
  #capacity = firstCapacity;
  #words = new Uint32Array(firstCapacity * rowWords);
  /** Hash table with linear probing. An entry is 1 + slot, or 0 if it is free. */
  #places = new Uint32Array(placesFor(firstCapacity));
  /** Weak, so that a view that is not read to its end can be garbage-collected. */
  readonly #views = new Set<WeakRef<SlabView>>();

  constructor(address: IpAddress) {
    this.address = address;
  }

  get size(): number {
    return this.#size;
  }

  /** The slot of the flow with this key, valid until the next change. Undefined: the flow is not in the slab. */
  slotOf(words: Uint32Array, at: number): number | undefined {
    want(words, at);
    const slot = (this.#places[this.#search()] ?? 0) - 1;
    return slot < 0 ? undefined : slot;
  }

  keyAt(slot: number): FlowKey {
    return keyFromWords(this.address, this.#words, slot * rowWords);
  }

  factsAt(slot: number): FlowFacts {
    const words = this.#words;
    const at = slot * rowWords;
    return {
      state: this.stateAt(slot),
      openedAtMs: timeAt(words, at + openedAtAt),
      generation: longAt(words, at + generationAt),
      direction: this.directionAt(slot),
      changedAt: longAt(words, at + changedAtAt),
    };
  }

  /** The slot of the flow's key in the address's layout, which determines the bucket. */
  keySlotAt(slot: number): number {
    return slotOfWords(this.address, this.#words, slot * rowWords);
  }

  /** True if the message with this stream sequence, given as two words, or a later one has reported the flow. */
  isChangedSince(slot: number, high: number, low: number): boolean {
    const at = slot * rowWords + changedAtAt;
    const changedHigh = this.#words[at] ?? 0;
    return changedHigh === high ? (this.#words[at + 1] ?? 0) >= low : changedHigh > high;
  }

  /** A word of the flow's row: see flow-words.ts. */
  wordAt(slot: number, word: number): number {
    return this.#words[slot * rowWords + word] ?? 0;
  }

  /** Rows of these slots, valid until the next change. */
  words(from: number, to: number): Uint32Array {
    return this.#words.subarray(from * rowWords, to * rowWords);
  }

  stateAt(slot: number): LiveFlowState {
    return stateAt(this.#words, slot * rowWords) as LiveFlowState;
  }

  directionAt(slot: number): FlowDirection | undefined {
    return directionAt(this.#words, slot * rowWords);
  }

  /** Inserts or replaces a flow's row. Returns the previous state if the flow was known. */
  put(words: Uint32Array, at: number): LiveFlowState | undefined {
    want(words, at);
    const place = this.#search();
    const known = (this.#places[place] ?? 0) - 1;
    const before = known < 0 ? undefined : this.stateAt(known);
    if (known >= 0) this.#notifyViews(known);
    this.#write(known < 0 ? this.#append(place) : known, words, at);
    return before;
  }

  /** Adds an unknown flow without indexing it, for bulk loading. Call {@link index} afterwards. */
  fill(words: Uint32Array, at: number): void {
    if (this.#size === this.#capacity) this.#enlarge(grown(this.#capacity));
    this.#write(this.#size++, words, at);
  }

  /** Indexes the flows added by {@link fill}. Leaves little spare capacity, for the flows that will follow. */
  index(): void {
    this.#enlarge(Math.max(firstCapacity, this.#size + Math.ceil(this.#size / spareParts)));
    this.#findPlaces();
  }

  /** Returns the flow's last state if it was known. */
  delete(words: Uint32Array, at: number): LiveFlowState | undefined {
    want(words, at);
    const place = this.#search();
    const slot = (this.#places[place] ?? 0) - 1;
    if (slot < 0) return undefined;
    const state = this.stateAt(slot);
    this.#vacate(place);
    const last = --this.#size;
    if (slot !== last) {
      this.#notifyViews(slot);
      want(this.#words, last * rowWords);
      const moved = this.#search();
      this.#words.copyWithin(slot * rowWords, last * rowWords, (last + 1) * rowWords);
      this.#places[moved] = slot + 1;
    }
    return state;
  }

  /** A view of the current flows, which later changes do not affect. With `peer`, only flows of this peer. */
  view(peer?: IpAddress): SlabView {
    const view = new SlabView(this, peer);
    for (const other of this.#views) if (other.deref()?.isOpen !== true) this.#views.delete(other);
    this.#views.add(new WeakRef(view));
    return view;
  }

  /** A copy that includes the data in free slots, which a view may still have to read. */
  copy(): FlowSlab {
    const copy = new FlowSlab(this.address);
    copy.#size = this.#size;
    copy.#capacity = this.#capacity;
    copy.#words = this.#words.slice();
    copy.#places = this.#places.slice();
    return copy;
  }

  #write(slot: number, words: Uint32Array, at: number): void {
    const to = slot * rowWords;
    for (let n = 0; n < rowWords; n++) this.#words[to + n] = words[at + n] ?? 0;
  }

  /** Assigns the next slot to the wanted key. The caller then writes the row. */
  #append(place: number): number {
    const grows = this.#size === this.#capacity;
    if (grows) this.#grow();
    const slot = this.#size++;
    this.#notifyViews(slot);
    this.#places[grows ? this.#search() : place] = slot + 1;
    return slot;
  }

  #notifyViews(slot: number): void {
    for (const reference of this.#views) {
      const view = reference.deref();
      view?.keep(slot);
      if (view?.isOpen !== true) this.#views.delete(reference);
    }
  }

  #grow(): void {
    const wantedKey = wanted.slice();
    this.#enlarge(grown(this.#capacity));
    this.#findPlaces();
    wanted.set(wantedKey);
  }

  #enlarge(capacity: number): void {
    const words = new Uint32Array(capacity * rowWords);
    words.set(this.#words.subarray(0, this.#size * rowWords));
    this.#words = words;
    this.#capacity = capacity;
  }

  #findPlaces(): void {
    this.#places = new Uint32Array(placesFor(this.#capacity));
    for (let slot = 0; slot < this.#size; slot++) {
      want(this.#words, slot * rowWords);
      let place = this.#home();
      while (this.#places[place] !== 0) place = this.#next(place);
      this.#places[place] = slot + 1;
    }
  }

  /** The hash table entry of the wanted key, or the free entry where it belongs. */
  #search(): number {
    for (let place = this.#home(); ; place = this.#next(place)) {
      const slot = (this.#places[place] ?? 0) - 1;
      if (slot < 0 || this.#isWanted(slot)) return place;
    }
  }

  #isWanted(slot: number): boolean {
    const word = slot * rowWords;
    const words = this.#words;
    for (let n = kindAt - 1; n >= 0; n--) if (words[word + n] !== wanted[n]) return false;
    return ((words[word + kindAt] ?? 0) & ~factsMask) === wanted[kindAt];
  }

  /** Frees an entry of the hash table, and moves later entries that a search would no longer find. */
  #vacate(place: number): void {
    let hole = place;
    for (let at = this.#next(hole); this.#places[at] !== 0; at = this.#next(at)) {
      want(this.#words, ((this.#places[at] ?? 0) - 1) * rowWords);
      const home = this.#home();
      const passesHole = hole <= at ? home <= hole || home > at : home <= hole && home > at;
      if (!passesHole) continue;
      this.#places[hole] = this.#places[at] ?? 0;
      hole = at;
    }
    this.#places[hole] = 0;
  }

  /** The first entry to try for the wanted key, by the rounds of MurmurHash3. */
  #home(): number {
    let hash = hashSeed;
    for (let n = 0; n < keyWords; n++) {
      const word = Math.imul(wanted[n] ?? 0, 0xcc9e2d51);
      hash ^= Math.imul((word << 15) | (word >>> 17), 0x1b873593);
      hash = (Math.imul((hash << 13) | (hash >>> 19), 5) + 0xe6546b64) | 0;
    }
    hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
    hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
    return Math.trunc(((hash ^ (hash >>> 16)) >>> 0) * (this.#places.length / 0x1_0000_0000));
  }

  #next(place: number): number {
    return place + 1 === this.#places.length ? 0 : place + 1;
  }
}

/** Sets the wanted key. */
function want(words: Uint32Array, at: number): void {
  for (let n = 0; n < kindAt; n++) wanted[n] = words[at + n] ?? 0;
  wanted[kindAt] = (words[at + kindAt] ?? 0) & ~factsMask;
}

function grown(capacity: number): number {
  return Math.ceil(capacity * (capacity < smallCapacity ? smallGrowth : growth));
}

function placesFor(capacity: number): number {
  return Math.ceil(capacity * placesPerSlot);
}
