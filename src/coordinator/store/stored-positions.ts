/** How far each leader's writes go in the store, and when each address was last written. Pure. */

import type { KnownTerm } from "../election/term-history.ts";
import { isBefore, newestPositions, type WritePosition } from "../election/write-position.ts";
import { type History, termOfWriter } from "./stored.ts";

export type Written = Omit<WritePosition, "lease">;

export interface RecoveredPositions {
  /** `store` is absent until a leader of version 0.3.0 or later has led. */
  readonly history: Omit<History, "store"> & { readonly store?: string };
  /** The newest write about each address. */
  readonly changed: Map<string, Written>;
}

const unknownWrites = Number.MAX_SAFE_INTEGER;
const afterAllWrites: Written = { term: 2n ** 64n, writes: unknownWrites };

export class StoredPositions {
  readonly #discard: (key: string) => void;
  readonly #changed = new Map<string, Written>();
  readonly #withoutReceipt = new Set<string>();
  /** By term, since the newest history. */
  readonly #writes = new Map<bigint, number>();
  /** The newest term whose leader did not number its writes. */
  #unnumberedTerm = 0n;
  #newest: (Written & { readonly key: string; readonly history: History }) | undefined;

  /** `discard` is called with each key that is no longer needed. */
  constructor(discard: (key: string) => void) {
    this.#discard = discard;
  }

  get lastAdoption(): History["adopted"] {
    return this.#newest?.history.adopted;
  }

  putWrite(address: string, writer: string, write: number | undefined): void {
    const term = termOfWriter(writer);
    const written = { term, writes: write ?? unknownWrites };
    const known = this.#changed.get(address);
    if (known === undefined || isBefore(known, written)) this.#changed.set(address, written);
    if (write !== undefined) this.#writes.set(term, Math.max(write, this.#writes.get(term) ?? 0));
    else if (term > this.#unnumberedTerm) this.#unnumberedTerm = term;
  }

  /** Versions up to 0.7.0 put no settings into receipts. So every leader sends the receipt of such an address again. */
  putSettings(address: string, writer: string, write: number | undefined): void {
    if (write === undefined) this.#withoutReceipt.add(address);
    else {
      this.#withoutReceipt.delete(address);
      this.putWrite(address, writer, write);
    }
  }

  /** Of several histories the newest is valid, in whatever order they come. */
  putHistory(key: string, term: bigint, n: number, history: History): void {
    const known = this.#newest;
    const read = { key, term, writes: n, history };
    const [older, newer] = known !== undefined && isBefore(read, known) ? [read, known] : [known, read];
    this.#newest = newer;
    if (older !== undefined && older.key !== newer.key) this.#discard(older.key);
    for (const earlier of this.#writes.keys()) if (earlier < newer.term) this.#writes.delete(earlier);
  }

  recover(terms: ReadonlyMap<bigint, KnownTerm>): RecoveredPositions {
    const { term: since = 0n, history } = this.#newest ?? {};
    const later = [...terms].flatMap(([term, { lease }]) => {
      if (term < since) return [];
      // A leader of an earlier version has led since, and may have removed the last write without a trace.
      const writes = since > 0n && term < this.#unnumberedTerm ? unknownWrites : this.#writes.get(term);
      return writes === undefined ? [] : [{ term, lease, writes }];
    });
    const positions = newestPositions([...(history?.marks ?? []), ...later]);
    const changed = new Map(this.#changed);
    for (const address of this.#withoutReceipt) changed.set(address, afterAllWrites);
    return { history: { ...history, marks: positions }, changed };
  }
}
