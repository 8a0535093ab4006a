/**
 * In-memory copy of the epoch records in the store: the newest epoch, some earlier ones, and the numbers of invalid
 * records.
 *
 * A record is invalid if it can't be decoded, or if it changes an address's number of buckets without stating the
 * previous one. Invalid records are reported and ignored, and their numbers are not used again. An epoch that was read
 * stays in the copy even if the store loses it.
 */

import { layoutOf, newestLayouts } from "../../core/flow/layout.ts";
import type { Assignment } from "../../core/placement/assignment.ts";
import { earlierEpochsMax } from "../../core/placement/epoch-log.ts";
import { abortable } from "../../runtime/abortable.ts";
import { decodeEpoch, epochOfKey } from "./epoch-record.ts";

export interface EpochMirrorOptions {
  readonly shards: number;
  /** Called once for each invalid record, to log and count it. */
  readonly onMalformed: (key: string, message: string) => void;
  /** The newest epoch that an earlier run of this process has read. */
  readonly remembered?: Assignment | undefined;
}

/** Maximum number of invalid records that are remembered, so that each is reported only once. */
const malformedMax = 10_000;

export class EpochMirror {
  readonly #options: EpochMirrorOptions;
  readonly #malformed = new Set<bigint>();
  /** Newest first. */
  #epochs: readonly Assignment[];
  #highest: bigint;
  #changed = Promise.withResolvers<void>();

  constructor(options: EpochMirrorOptions) {
    this.#options = options;
    this.#epochs = options.remembered === undefined ? [] : [options.remembered];
    this.#highest = options.remembered?.epoch ?? 0n;
  }

  get current(): Assignment | undefined {
    return this.#epochs[0];
  }

  get earlier(): readonly Assignment[] {
    return this.#epochs.slice(1);
  }

  /** Highest number of any record, valid or not; 0 if there is no record. */
  get highest(): bigint {
    return this.#highest;
  }

  isMalformed(epoch: bigint): boolean {
    return this.#malformed.has(epoch);
  }

  /** Applies a key of the store and its value. If a number is read twice, the later record replaces the earlier one. */
  apply(key: string, value: Uint8Array): void {
    const epoch = epochOfKey(key);
    if (epoch === undefined) {
      this.#options.onMalformed(key, "expected a key epoch.<n> with a whole number of at least 1");
      return;
    }
    if (epoch > this.#highest) this.#highest = epoch;
    const decoded = decodeEpoch(epoch, value, this.#options.shards);
    if (decoded.ok) this.#validate(key, decoded.value);
    else this.#reject(epoch, key, decoded.error);
    this.#wake();
  }

  async *changes(signal: AbortSignal): AsyncGenerator<Assignment, never, undefined> {
    for (let yielded: Assignment | undefined; ;) {
      await this.until(() => this.current !== undefined && this.current !== yielded, signal);
      yielded = this.current;
      if (yielded !== undefined) yield yielded;
    }
  }

  /** Resolves when the condition holds; checks it after every applied record. Throws the abort reason. */
  async until(condition: () => boolean, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    while (!condition()) await abortable(this.#changed.promise, signal);
  }

  /** Compares a record with the previous one, which is unknown after a start or a long disconnection. */
  #validate(key: string, read: Assignment): void {
    let before = read.epoch - 1n;
    while (this.#malformed.has(before)) before--;
    const earlier = this.#epochs.find(({ epoch }) => epoch === before);
    const fault = earlier && unannounced(earlier, read);
    if (fault === undefined) this.#keep(read);
    else this.#reject(read.epoch, key, fault);
  }

  #keep(record: Assignment): void {
    this.#malformed.delete(record.epoch);
    const read = this.#withLayouts(record);
    const known = this.#epochs.find(({ epoch }) => epoch === read.epoch);
    if (known !== undefined && isSame(known, read)) return;
    this.#epochs = [...this.#epochs.filter(({ epoch }) => epoch !== read.epoch), read]
      .sort((a, b) => (a.epoch > b.epoch ? -1 : 1))
      .slice(0, 1 + earlierEpochsMax);
  }

  /** Keeps the newest layout of each address: records may omit layouts or contain old ones. */
  #withLayouts(read: Assignment): Assignment {
    const before = this.#epochs.find(({ epoch }) => epoch < read.epoch)?.layouts;
    if (before === undefined) return read;
    return { ...read, layouts: newestLayouts(before, read.layouts ?? new Map()) };
  }

  #reject(epoch: bigint, key: string, message: string): void {
    if (this.#malformed.has(epoch)) return;
    if (this.#malformed.size < malformedMax) this.#malformed.add(epoch);
    this.#options.onMalformed(key, message);
  }

  #wake(): void {
    const changed = this.#changed;
    this.#changed = Promise.withResolvers<void>();
    changed.resolve();
  }
}

/**
 * Returns an error if the record changes a number of buckets without stating the previous one: clients would not look
 * for flows in the shards where they still are.
 */
function unannounced(earlier: Assignment, { layouts }: Assignment): string | undefined {
  for (const [address, { buckets, generation, before }] of layouts ?? []) {
    const known = layoutOf(earlier.layouts, address);
    if (generation <= known.generation || buckets === known.buckets || before === known.buckets) continue;
    const found = before ?? "none";
    return `buckets.${address}.before: expected ${known.buckets}, as in epoch ${earlier.epoch}, found ${found}`;
  }
  return undefined;
}

function isSame(a: Assignment, b: Assignment): boolean {
  const text = ({ holders, layouts }: Assignment): string =>
    JSON.stringify([
      [...(layouts ?? [])],
      holders.map(({ primary, standby, pinned }) => [
        primary.name,
        primary.endpoint,
        standby?.name,
        standby?.endpoint,
        pinned,
      ]),
    ]);
  return text(a) === text(b);
}
