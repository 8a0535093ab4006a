/**
 * Interfaces through which the reconciler reaches the store, the trackers and the event streams. Tests implement them
 * too.
 */

import type { Remap } from "../core/api/remap.ts";
import type { EvacuationRecord } from "../core/evacuation/progress.ts";
import type { IpAddress } from "../core/flow/address.ts";
import type { InventoryEntry } from "../core/inventory/inventory.ts";
import type { ShardPosition } from "../core/node/state.ts";
import type { RemapRecord, RemapState } from "../core/remap/record.ts";
import type { Clock } from "../runtime/clock.ts";
import type { Flipping } from "./edges/flip-driver.ts";

/**
 * The store refused a write, or did not confirm it. The leader then no longer knows what the store holds, so it stops
 * leading.
 */
export class StoreFault extends Error {
  override readonly name = "StoreFault";
}

/**
 * Each write may include the operator's action that caused it. The action is published to the audit once both are
 * stored.
 */
export interface RemapStore {
  /** `group`: ids of the remaps that start together, for the first record of each. Rejects with {@link StoreFault}. */
  putRemap(record: RemapRecord, audit?: Audit, group?: readonly string[]): Promise<void>;
  /** Rejects with {@link StoreFault}. */
  putInventory(entry: InventoryEntry, audit?: Audit): Promise<void>;
  /** Stores that an operator accepted the node states of terms up to this one. Rejects with {@link StoreFault}. */
  putAccepted(term: bigint, audit?: Audit): Promise<void>;
}

export interface EvacuationStore {
  /** Rejects with {@link StoreFault}. */
  putEvacuation(record: EvacuationRecord, audit?: Audit): Promise<void>;
}

export interface TrackerQueries {
  /** Resolves once the trackers have applied all positions. Rejects with the reason if they have not. */
  barrier(positions: readonly ShardPosition[], signal: AbortSignal): Promise<void>;
  /** Number of an instance's flows at an address; undefined if the trackers can't tell. */
  count(address: IpAddress, owner: string, signal: AbortSignal): Promise<number | undefined>;
}

/** Fields of an audit message besides action and time. Null: the value was removed, for example a deadline. */
export type AuditEntry = Readonly<Record<string, string | number | null>>;

/** An operator's action that was carried out. */
export interface Audit {
  /** Lower-case letters and "-". */
  readonly action: string;
  readonly entry: AuditEntry;
}

/** `key`: key of the record that was stored with the action; absent if the action changed nothing in the store. */
export interface StoredAudit extends Audit {
  readonly atMs: number;
  readonly key?: string;
}

export interface EndedRemap {
  readonly remap: Remap;
  readonly step: number;
}

export interface EventPublisher {
  /** Publishes in the stream of flow events that the address belongs to this instance alone. */
  owned(address: IpAddress, instance: string, generation: bigint, signal: AbortSignal): Promise<void>;
  /** Publishes a change of a remap. `step`: step of the stored record behind it. Never waits. */
  remapChanged(remap: Remap, step: number): void;
  /** Publishes an operator's action. Never waits. */
  audit(audit: StoredAudit): void;
  /**
   * A new leader passes what it found in the store, oldest first. Publishes what earlier leaders have not. Never waits.
   */
  takenOver(ended: readonly EndedRemap[], audits: readonly StoredAudit[], signal: AbortSignal): void;
}

export interface Dependencies {
  readonly store: RemapStore;
  readonly tracker: TrackerQueries;
  readonly events: EventPublisher;
  /** Has the driver of the remap's edge move the address. Rejects when the leadership ends. */
  readonly driveFlip: (state: RemapState, flipping: Flipping) => Promise<void>;
  readonly clock: Clock;
  /** Returns an id that is never used again: letters, digits and "-". */
  readonly newId: () => string;
  /** Whether the lease is still valid by the clock. If not, nothing may be sent or stored. */
  readonly leads: () => boolean;
  /**
   * Called at most once, when the leadership must end. `nodeTerm`: term of a state that a node holds, if it is not
   * lower than this leader's.
   */
  readonly lost: (reason: string, nodeTerm?: bigint) => void;
}
