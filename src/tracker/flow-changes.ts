/**
 * The flow changes of one message, in order and packed. Objects are created only for changes that are read, because
 * most never are.
 */

import type { IpAddress } from "../core/flow/address.ts";
import type { Flow } from "../core/flow/flow.ts";
import { directed } from "../core/flow/flow.ts";
import {
  directionAt,
  generationAt,
  keyFromWords,
  longAt,
  openedAtAt,
  rowWords,
  stateAt,
  timeAt,
} from "../core/flow/flow-words.ts";

/** Consecutive changes of one owner's flows at one address. */
interface Run {
  readonly address: IpAddress;
  readonly owner: string;
  via: string | undefined;
  /** Holds the rows. Undefined: the rows are among the copied ones. */
  readonly words: Uint32Array | undefined;
  readonly begin: number;
  /** The row after the last one. */
  end: number;
}

export interface ChangeQuery {
  readonly address: IpAddress;
  readonly owner?: string;
}

const firstCapacity = 4;

export class FlowChanges implements Iterable<Flow> {
  readonly #runs: Run[] = [];
  #copied = new Uint32Array(0);
  #copies = 0;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** Adds a copy of a row. The caller may reuse the words afterwards. */
  add(address: IpAddress, owner: string, words: Uint32Array, at: number): void {
    if (rowWords * this.#copies === this.#copied.length) this.#resize(Math.max(firstCapacity, 2 * this.#copies));
    const to = rowWords * this.#copies;
    for (let n = 0; n < rowWords; n++) this.#copied[to + n] = words[at + n] ?? 0;
    this.#append(address, owner, undefined, this.#copies++);
  }

  /**
   * Adds a row without copying it. The words must not change afterwards. This keeps all rows of the message in memory,
   * but most of them are changes anyway.
   */
  share(address: IpAddress, owner: string, words: Uint32Array, at: number): void {
    this.#append(address, owner, words, at / rowWords);
  }

  /** Call it after the last change was added. Sets the instances that forward the flows, and releases unused memory. */
  seal(via: (address: IpAddress, owner: string) => string | undefined): this {
    for (const run of this.#runs) run.via = via(run.address, run.owner);
    if (rowWords * this.#copies < this.#copied.length) this.#resize(this.#copies);
    return this;
  }

  /** The changes at an address, or of one owner at it. */
  *matching({ address, owner }: ChangeQuery): Generator<Flow, void, undefined> {
    for (const run of this.#runs)
      if (run.address === address && (owner === undefined || owner === run.owner)) yield* this.#flowsOf(run);
  }

  *[Symbol.iterator](): Generator<Flow, void, undefined> {
    for (const run of this.#runs) yield* this.#flowsOf(run);
  }

  *#flowsOf({ address, owner, via, words = this.#copied, begin, end }: Run): Generator<Flow, void, undefined> {
    for (let n = begin; n < end; n++) {
      const at = rowWords * n;
      const flow: Flow = {
        key: keyFromWords(address, words, at),
        owner,
        state: stateAt(words, at),
        openedAtMs: timeAt(words, at + openedAtAt),
        generation: longAt(words, at + generationAt),
      };
      yield directed(via === undefined ? flow : { ...flow, via }, directionAt(words, at));
    }
  }

  #append(address: IpAddress, owner: string, words: Uint32Array | undefined, row: number): void {
    this.#length++;
    const last = this.#runs.at(-1);
    const continues = last?.end === row && last.words === words && last.address === address && last.owner === owner;
    if (continues) last.end = row + 1;
    else this.#runs.push({ address, owner, via: undefined, words, begin: row, end: row + 1 });
  }

  #resize(copies: number): void {
    const words = new Uint32Array(rowWords * copies);
    words.set(this.#copied.subarray(0, rowWords * this.#copies));
    this.#copied = words;
  }
}
