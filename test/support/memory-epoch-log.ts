/** Epochs in memory, with the semantics of kv-epoch-log.ts. For tests and simulations in one process. */

import { EpochMirror, type EpochMirrorOptions } from "../../src/cluster/bus/epoch-mirror.ts";
import { encodeEpoch, epochKey } from "../../src/cluster/bus/epoch-record.ts";
import type { Assignment } from "../../src/core/placement/assignment.ts";
import type { EpochHistory } from "../../src/core/placement/epoch-log.ts";

export class MemoryEpochLog implements EpochHistory {
  readonly #records = new Map<string, Uint8Array>();
  readonly #mirror: EpochMirror;

  constructor(options: Pick<EpochMirrorOptions, "shards"> & Partial<EpochMirrorOptions>) {
    this.#mirror = new EpochMirror({ onMalformed: () => {}, ...options });
  }

  get current(): Assignment | undefined {
    return this.#mirror.current;
  }

  get earlier(): readonly Assignment[] {
    return this.#mirror.earlier;
  }

  async create(next: Assignment, signal: AbortSignal): Promise<"created" | "taken"> {
    signal.throwIfAborted();
    if (next.epoch <= (this.current?.epoch ?? 0n)) return "taken";
    const isFree = !this.#records.has(epochKey(next.epoch));
    const epoch = isFree ? next.epoch : this.#mirror.highest + 1n;
    this.write(epochKey(epoch), encodeEpoch({ ...next, epoch }, "memory"));
    return "created";
  }

  changes(signal: AbortSignal): AsyncGenerator<Assignment> {
    return this.#mirror.changes(signal);
  }

  /** Writes a record, as an operator may do by hand. A key that exists is not changed. */
  write(key: string, value: Uint8Array): void {
    if (this.#records.has(key)) return;
    this.#records.set(key, value);
    this.#mirror.apply(key, value);
  }
}
