/** The leader's writes to the store. Each one creates a key that was never used before. */

import type { KvBucket } from "../../cluster/bus/kv.ts";
import { isOpen } from "../../core/api/evacuation.ts";
import type { EvacuationRecord } from "../../core/evacuation/progress.ts";
import type { InventoryEntry } from "../../core/inventory/inventory.ts";
import type { RemapRecord } from "../../core/remap/record.ts";
import { type Clock, nextTurn } from "../../runtime/clock.ts";
import { type Audit, type EvacuationStore, type RemapStore, type StoredAudit, StoreFault } from "../dependencies.ts";
import { withEarlierPolicy } from "./later-settings.ts";
import {
  acceptedKey,
  encodeEntry,
  encodeNodeEntry,
  encodeRemap,
  encodeSettingsEntry,
  evacuationKey,
  type History,
  historyKey,
  inventoryKey,
  remapKey,
} from "./stored.ts";
import { restoreEndKey } from "./stored-restores.ts";

export interface LeaderStoreOptions {
  readonly bucket: KvBucket;
  /** Identifies this leadership among all that ever write to the store. */
  readonly writer: string;
  /** Number of the newest inventory entry in the store. */
  readonly lastEntry: number;
  /** Aborts when the leadership ends. */
  readonly signal: AbortSignal;
  /** Duration of a write, for the metrics. */
  readonly onWrite: (ms: number) => void;
  /** Called when an operator's action was stored together with its result. */
  readonly onAudit: (audit: StoredAudit) => void;
  readonly clock: Clock;
}

type Encode<T> = (value: T, writer: string, audit?: StoredAudit) => Uint8Array;

export class LeaderStore implements RemapStore, EvacuationStore {
  readonly #options: LeaderStoreOptions;
  #lastEntry: number;
  #turnEnd: Promise<void> | undefined;
  #histories = 0;
  #writesBegun = 0;
  #writes = 0;

  constructor(options: LeaderStoreOptions) {
    this.#options = options;
    this.#lastEntry = options.lastEntry;
  }

  /** Number of the newest confirmed write about an address or a remap. */
  get writes(): number {
    return this.#writes;
  }

  async putRemap(record: RemapRecord, audit?: Audit, group?: readonly string[]): Promise<void> {
    // Coordinators of version 0.1.0 refuse a store with fields that they don't know. The reason is only for display.
    const owners = record.owners.map(({ reason: _reason, ...owner }) => owner);
    const write = ++this.#writesBegun;
    const encode: Encode<RemapRecord> = (value, writer, stored) => encodeRemap(value, writer, stored, group, write);
    await this.#create(remapKey(record.id, record.step), { ...record, owners }, audit, encode);
    this.#writes = Math.max(this.#writes, write);
  }

  async putEvacuation(record: EvacuationRecord, audit?: Audit): Promise<void> {
    const earlier = isOpen(record) ? record : withEarlierPolicy(record);
    const encode: Encode<EvacuationRecord> = (value, writer, stored) =>
      encodeEntry(value, writer, stored, undefined, earlier);
    await this.#create(evacuationKey(record.id, record.step), record, audit, encode);
  }

  async putInventory(entry: InventoryEntry, audit?: Audit): Promise<void> {
    const write = entry.kind.startsWith("address-") ? ++this.#writesBegun : undefined;
    const encode: Encode<InventoryEntry> = (value, writer, stored) => {
      if (value.kind === "node-set") return encodeNodeEntry(value.record, writer, stored);
      if (value.kind === "address-settings") return encodeSettingsEntry(value, writer, stored, write);
      return encodeEntry(value, writer, stored, write);
    };
    await this.#create(inventoryKey(++this.#lastEntry), entry, audit, encode);
    this.#writes = Math.max(this.#writes, write ?? 0);
  }

  async putHistory(term: bigint, history: History, audit?: Audit): Promise<void> {
    await this.#create(historyKey(term, ++this.#histories), history, audit);
  }

  async putAccepted(term: bigint, audit?: Audit): Promise<void> {
    await this.#create(acceptedKey(term), {}, audit);
  }

  async putRestoreEnd(id: string, audit?: Audit): Promise<void> {
    await this.#create(restoreEndKey(id), {}, audit);
  }

  async #create<T>(key: string, value: T, audit?: Audit, encode: Encode<T> = encodeEntry): Promise<void> {
    const { bucket, writer, signal, onWrite, onAudit, clock } = this.#options;
    const beganMs = clock.monotonicMs();
    const stored = audit && { ...audit, atMs: clock.nowMs() };
    await this.#endOfTurn();
    try {
      const created = await bucket.create(key, encode(value, writer, stored), signal);
      if (created.kind === "taken") throw new StoreFault(`another coordinator has already created ${key}`);
    } catch (error) {
      if (error instanceof StoreFault) throw error;
      throw new StoreFault(`could not store ${key}: ${error instanceof Error ? error.message : String(error)}`);
    }
    onWrite(clock.monotonicMs() - beganMs);
    if (stored !== undefined) onAudit({ ...stored, key });
  }

  /** Resolves for all writes of this turn of the event loop together, so that they take one system call. */
  #endOfTurn(): Promise<void> {
    this.#turnEnd ??= nextTurn(this.#options.clock).then(() => {
      this.#turnEnd = undefined;
    });
    return this.#turnEnd;
  }
}
