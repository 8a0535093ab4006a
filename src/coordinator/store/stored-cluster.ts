/**
 * What the coordinators' keys in the store say together, kept current with every key that is read.
 *
 * Every coordinator keeps it, so a takeover reads nothing again. Each value is decoded once, when it arrives, except
 * records of remaps, of which a leader needs only the newest. A value that can't be read does not stop a follower; a
 * leader refuses to take over because of it, for as long as the value has an effect.
 */
import type { KvChange } from "../../cluster/bus/kv.ts";
import type { EvacuationRecord } from "../../core/evacuation/progress.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import {
  applyEntry,
  emptyInventory,
  type Inventory,
  type InventoryEntry,
  subjectOf,
} from "../../core/inventory/inventory.ts";
import type { RemapRecord } from "../../core/remap/record.ts";
import type { FirstRecords } from "../../core/remap/withdrawal.ts";
import type { StoredAudit } from "../dependencies.ts";
import type { KnownTerm } from "../election/term-history.ts";
import {
  acceptedKey,
  decodeEvacuation,
  decodeHistory,
  decodeInventoryEntry,
  decodeLease,
  decodeRemap,
  type Envelope,
  type History,
  inventoryKey,
  isOwnKey,
  type Lease,
  leaseKey,
  outlineOfEvacuation,
  outlineOfRemap,
  type Restore,
  readEnvelope,
  StoredValueError,
  termOfWriter,
} from "./stored.ts";
import { type RecoveredPositions, StoredPositions } from "./stored-positions.ts";
import { StoredRemovals } from "./stored-removals.ts";
import { StoredRestores } from "./stored-restores.ts";
import { endedEvacuationsMax, endedRemapsMax, type StoredStep, StoredSteps } from "./stored-steps.ts";
import { subjectOfUnknown } from "./unknown-settings.ts";

/** Number of newest leases that are kept. If a node's state is from an older term, the store can't explain it. */
const leasesKept = 1_000;
/** Number of newest inventory entries that are kept, even if later entries replace them: their names count as used. */
const entriesKept = 1_000;
/** Number of newest operators' actions that a new leader compares with the audit stream. */
const auditsKept = 100;

/** Maximum number of ended remaps that are discarded in one turn of the event loop. */
const prunedAtOnce = 1_000;
/** Old remaps are discarded once for this many records, because each time all those that must stay are checked again. */
const recordsPerPrune = 100;

/** Everything that a new leader needs. */
export interface Recovered extends RecoveredPositions, FirstRecords {
  readonly inventory: Inventory;
  /** Oldest first. */
  readonly remaps: readonly RemapRecord[];
  /** Oldest first. */
  readonly evacuations: readonly EvacuationRecord[];
  /** Number of the newest inventory entry. */
  readonly lastEntry: number;
  /** All terms whose leases are in the store. */
  readonly terms: ReadonlyMap<bigint, KnownTerm>;
  /** An operator accepted the node states of terms up to this one; 0: none. */
  readonly acceptedTerm: bigint;
  /** Names of the nodes that an operator has removed. */
  readonly removedNodes: ReadonlySet<string>;
  /** Those whose roll call has not ended. */
  readonly restores: readonly Restore[];
}

export class StoredCluster {
  readonly #leases = new Map<bigint, Lease>();
  readonly #inventory = emptyInventory();
  /** Number of the newest entry about each subject. */
  readonly #entries = new Map<string, number>();
  /** Numbers of entries that a later one replaces, oldest first. */
  #replaced: number[] = [];
  readonly #remaps = new StoredSteps(
    endedRemapsMax,
    (key) => this.#discard(key),
    (stored) => this.#isNeeded(stored),
  );
  readonly #evacuations = new StoredSteps(
    endedEvacuationsMax,
    (key) => this.#discard(key),
    ({ id, cordonOf = "" }) => this.#inventory.cordoned.has(cordonOf) || this.#isKeptForAudit(id),
  );
  readonly #positions = new StoredPositions((key) => this.#discard(key));
  readonly #removals = new StoredRemovals();
  readonly #restores = new StoredRestores();
  readonly #faults = new Map<string, StoredValueError>();
  readonly #obsolete = new Set<string>();
  /** By the key of their record, oldest first. */
  readonly #audits = new Map<string, StoredAudit>();
  /** Keys that are needed only for one of {@link audits}: a new leader finds there what was not published. */
  readonly #auditOnly = new Set<string>();
  /** Ids of the remaps and evacuations among these keys; undefined if the keys have changed since. */
  #auditedIds: ReadonlySet<string | undefined> | undefined;
  #acceptedTerm = 0n;
  #newestTerm: bigint | undefined;
  /** The highest term that has stored a record. Unlike a lease, a record keeps its place in the order of the store. */
  #writerTerm = 0n;
  #lastEntry = 0;
  #records = 0;
  #complete = false;

  /** The lease with the highest term. Throws {@link StoredValueError}. */
  get newestLease(): { readonly term: bigint; readonly lease: Lease } | undefined {
    if (this.#newestTerm === undefined) return undefined;
    const lease = this.#leases.get(this.#newestTerm);
    if (lease !== undefined) return { term: this.#newestTerm, lease };
    const key = leaseKey(this.#newestTerm);
    throw this.#faults.get(key) ?? new StoredValueError(`${key} was removed from the store`);
  }

  /** When a leader last adopted records from the nodes; undefined: never. */
  get lastAdoption(): History["adopted"] {
    return this.#positions.lastAdoption;
  }

  /** Number of nodes that were ever seen and not removed. */
  get nodeCount(): number {
    return this.#inventory.nodes.size;
  }

  /** By name. Undefined while the store may lack some. */
  get nodes(): Inventory["nodes"] | undefined {
    return this.#complete && this.#restores.open.length === 0 ? this.#inventory.nodes : undefined;
  }

  /** Operators' newest actions that were stored with their results, oldest first. */
  get audits(): readonly StoredAudit[] {
    return [...this.#audits.values()].sort((a, b) => a.atMs - b.atMs);
  }

  /** Takes at most `max` of the keys that can be removed from the store. */
  takeObsolete(max: number): readonly string[] {
    if (this.#complete && this.#obsolete.size < max) this.#remaps.prune(prunedAtOnce);
    // Only after all other keys, because without its removal an earlier entry would bring a node back.
    if (this.#complete && this.#obsolete.size === 0) for (const key of this.#removals.surplus(max)) this.#discard(key);
    const taken: string[] = [];
    for (const key of this.#obsolete) {
      if (taken.length === max) break;
      taken.push(key);
      this.#obsolete.delete(key);
      if (this.#auditOnly.delete(key)) this.#auditedIds = undefined;
    }
    return taken;
  }

  /**
   * Takes back keys that could not be removed. They come first again: without its later records, a remap would seem to be at
   * their step.
   */
  putBack(keys: readonly string[]): void {
    if (keys.length === 0) return;
    const others = [...this.#obsolete];
    this.#obsolete.clear();
    for (const key of [...keys, ...others]) this.#obsolete.add(key);
  }

  /** Everything that was stored before the watch began has been applied. */
  noteComplete(): void {
    this.#complete = true;
  }

  /** Applies a change of one of the coordinators' keys. Returns who wrote it; undefined if that can't be read. */
  apply({ key, value }: KvChange): string | undefined {
    const [kind = "", name = "", step = ""] = key.split(".");
    this.#faults.delete(key);
    if (value === undefined) {
      this.#obsolete.delete(key);
      if (kind === "inventory") this.#entries.delete(this.#removals.remove(key) ?? "");
      if (kind === "remap") this.#remaps.remove(name, Number(step));
      if (kind === "evacuation") this.#evacuations.remove(name, Number(step));
      return undefined;
    }
    try {
      if (kind === "lease") this.#putLease(BigInt(name), value);
      if (kind === "restore") this.#restores.put(key, value);
      return isOwnKey(key) ? this.#putRecord(key, value) : undefined;
    } catch (error) {
      if (!(error instanceof StoredValueError)) throw error;
      this.#faults.set(key, error);
      return undefined;
    }
  }

  #putRecord(key: string, data: Uint8Array): string {
    const [kind, name = "", step = ""] = key.split(".");
    const envelope = readEnvelope(key, data);
    const { writer, value, audit, group, write } = envelope;
    const term = termOfWriter(writer);
    const isLate = term > 0n && term < this.#writerTerm;
    if (term > this.#writerTerm) this.#writerTerm = term;
    if (audit !== undefined) this.#putAudit(key, audit);
    if (kind === "accepted") this.#putAccepted(BigInt(name));
    if (kind === "history") this.#positions.putHistory(key, BigInt(name), Number(step), decodeHistory(key, value));
    if (kind === "inventory") this.#putEntry(key, Number(name), envelope);
    // A copy: the value is a part of everything that was received with it.
    const stepped = () => ({ key, id: name, step: Number(step), data: Uint8Array.from(data) });
    if (kind === "evacuation" && Number(step) >= 1) {
      this.#evacuations.put({ ...stepped(), ...outlineOfEvacuation(value) });
      if (this.#complete) this.#evacuations.prune(prunedAtOnce);
    }
    if (kind === "remap" && Number(step) >= 1) {
      const outline = outlineOfRemap(value);
      const late = isLate && Number(step) === 1 && ({ late: true } as const);
      this.#remaps.put({ ...stepped(), ...outline, ...(group && { group }), ...late });
      this.#positions.putWrite(outline.subject, writer, write);
      if (this.#complete && ++this.#records % recordsPerPrune === 0) this.#remaps.prune(prunedAtOnce);
    }
    return writer;
  }

  /**
   * What a new leader needs. Yields often, because remaps take long to decode. The inventory's tables change with the
   * store. Throws {@link StoredValueError}.
   */
  *recover(): Generator<void, Recovered> {
    for (const fault of this.#faults.values()) throw fault;
    while (this.#remaps.prune(prunedAtOnce)) yield;
    const remaps: RemapRecord[] = [];
    const first = { groups: new Map<string, readonly string[]>(), late: new Set<string>() };
    for (const stored of [...this.#remaps.values]) {
      const { key, id, group, late, data, ended } = stored;
      if (group !== undefined) first.groups.set(id, group);
      if (late) first.late.add(id);
      remaps.push(decodeRemap(key, data, ended && !this.#describesRelay(stored)));
      yield;
    }
    remaps.sort((a, b) => (a.phaseAtMs.preparing ?? 0) - (b.phaseAtMs.preparing ?? 0));
    yield;
    const evacuations: EvacuationRecord[] = [];
    for (const { key, data, ended } of [...this.#evacuations.values]) {
      evacuations.push(decodeEvacuation(key, data, ended));
      yield;
    }
    evacuations.sort((a, b) => a.startedAtMs - b.startedAtMs);
    const terms = new Map([...this.#leases].map(([term, lease]) => [term, knownTerm(lease)] as const));
    const lastEntry = this.#lastEntry;
    const acceptedTerm = this.#acceptedTerm;
    const positions = this.#positions.recover(terms);
    const records = { inventory: this.#inventory, remaps, evacuations, restores: this.#restores.open };
    return { ...records, ...first, removedNodes: this.#removals.nodes, lastEntry, terms, acceptedTerm, ...positions };
  }

  /**
   * An ended remap is needed while it describes the relay of its address. It is also needed while the store keeps an earlier
   * record of it, because the remap would seem to be at that step.
   */
  #isNeeded(stored: StoredStep): boolean {
    return this.#describesRelay(stored) || this.#isKeptForAudit(stored.id);
  }

  #describesRelay({ subject, steeredGeneration }: StoredStep): boolean {
    const mapped = this.#inventory.addresses.get(subject as IpAddress);
    return mapped !== undefined && String(mapped.generation) === steeredGeneration;
  }

  #putLease(term: bigint, value: Uint8Array): void {
    if (this.#newestTerm === undefined || term > this.#newestTerm) this.#newestTerm = term;
    this.#leases.set(term, decodeLease(leaseKey(term), value));
    if (this.#leases.size <= leasesKept) return;
    const oldest = [...this.#leases.keys()].reduce((a, b) => (a < b ? a : b));
    this.#leases.delete(oldest);
    this.#obsolete.add(leaseKey(oldest));
  }

  #putAccepted(term: bigint): void {
    const known = this.#acceptedTerm;
    if (known === term) return;
    this.#acceptedTerm = known > term ? known : term;
    if (known > 0n) this.#obsolete.add(acceptedKey(known > term ? term : known));
  }

  #putEntry(key: string, n: number, { value, writer, write, revision, audit }: Envelope): void {
    let entry: InventoryEntry;
    try {
      entry = decodeInventoryEntry(key, value);
    } catch (error) {
      const subject = subjectOfUnknown(value);
      if (subject === undefined || this.#noteEntry(n, subject)) throw error;
      return;
    }
    if (entry.kind === "address-set") this.#positions.putWrite(entry.record.address, writer, write);
    if (entry.kind === "address-removed") this.#positions.putWrite(entry.address, writer, write);
    if (!this.#noteEntry(n, subjectOf(entry))) return;
    if (entry.kind === "address-settings") {
      this.#positions.putSettings(entry.address, writer, write);
      // Versions up to 0.7.0 store no revision.
      entry = { ...entry, revision: revision ?? audit?.atMs ?? 0 };
    }
    applyEntry(this.#inventory, entry);
    this.#removals.put(key, subjectOf(entry), entry);
  }

  /** Reports whether the entry is valid: that with the highest number among those of its subject, in whatever order they come. */
  #noteEntry(n: number, subject: string): boolean {
    const known = this.#entries.get(subject) ?? n;
    this.#lastEntry = Math.max(this.#lastEntry, n);
    this.#entries.set(subject, Math.max(known, n));
    if (known < n) this.#faults.delete(inventoryKey(known));
    if (known !== n) this.#replaced.push(Math.min(known, n));
    const kept = this.#replaced.findIndex((replaced) => replaced + entriesKept >= this.#lastEntry);
    const old = this.#replaced.splice(0, kept < 0 ? this.#replaced.length : kept);
    for (const replaced of old) this.#discard(inventoryKey(replaced));
    return known <= n;
  }

  #putAudit(key: string, audit: StoredAudit): void {
    this.#auditedIds = undefined;
    this.#audits.set(key, { ...audit, key });
    if (this.#audits.size <= auditsKept) return;
    const [oldest = key] = this.#audits.keys();
    this.#audits.delete(oldest);
    if (this.#auditOnly.delete(oldest)) this.#obsolete.add(oldest);
  }

  /** The key can be removed, or is needed only until there are enough newer audits. */
  #discard(key: string): void {
    const isAudit = this.#audits.has(key);
    (isAudit ? this.#auditOnly : this.#obsolete).add(key);
    if (isAudit) this.#auditedIds = undefined;
  }

  #isKeptForAudit(id: string): boolean {
    this.#auditedIds ??= new Set(Array.from(this.#auditOnly, (key) => /^(?:remap|evacuation)\.([^.]+)/.exec(key)?.[1]));
    return this.#auditedIds.has(id);
  }
}

function knownTerm({ leader, process: lease }: Lease): KnownTerm {
  return { leader, lease };
}
