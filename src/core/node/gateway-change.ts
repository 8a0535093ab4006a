/**
 * What differs between two states of a gateway, and a state with such differences applied.
 *
 * Gateways have long tables of which a remap changes one entry. The lists of a state are therefore sorted by their keys,
 * and entries that stay the same are the same objects in both states. Then a comparison is one pass over references, and
 * a change costs a copy of the references. States whose lists are not sorted give a correct, but longer change.
 */
import type { Accept, GatewayState, Mapping, ProofRequest } from "./state.ts";

export interface ListChange<T> {
  /** Entries of the earlier list that the later one lacks, or has with other values. To be removed first. */
  readonly gone: readonly T[];
  readonly set: readonly T[];
}

export interface GatewayChange {
  readonly mappings: ListChange<Mapping>;
  readonly accepts: ListChange<Accept>;
  readonly proofs: ListChange<ProofRequest>;
}

type KeyOf<T> = (entry: T) => string;

export const mappingKey: KeyOf<Mapping> = ({ address }) => address;
export const acceptKey: KeyOf<Accept> = ({ address, private: own }) => `${address} ${own}`;
export const proofKey: KeyOf<ProofRequest> = ({ id }) => id;

export function compareText(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

export type GatewayTables = Pick<GatewayState, "mappings" | "accepts" | "proofs">;

export function gatewayChange(before: GatewayTables, after: GatewayTables): GatewayChange {
  return {
    mappings: mappingChange(before.mappings, after.mappings),
    accepts: listChange(before.accepts, after.accepts, acceptKey),
    proofs: listChange(before.proofs, after.proofs, proofKey),
  };
}

type Mappings = readonly Mapping[];

/** Shorter lists are compared faster than their difference is remembered. */
const rememberedLengthMin = 1_000;
/** By the later list and the earlier one. Check, kernel and disk of a gateway all ask for the same difference. */
const mappingChanges = new WeakMap<Mappings, WeakMap<Mappings, ListChange<Mapping>>>();

function mappingChange(before: Mappings, after: Mappings): ListChange<Mapping> {
  const known = mappingChanges.get(after)?.get(before);
  if (known !== undefined) return known;
  const change = listChange(before, after, mappingKey);
  if (before !== after && before.length >= rememberedLengthMin)
    mappingChanges.set(after, new WeakMap([[before, change]]));
  return change;
}

function isEmptyChange({ mappings, accepts, proofs }: GatewayChange): boolean {
  return [mappings, accepts, proofs].every(({ gone, set }) => gone.length + set.length === 0);
}

/** The state with the change; the same object if it changes nothing. */
export function changedGateway(before: GatewayState, change: GatewayChange): GatewayState {
  if (isEmptyChange(change)) return before;
  return {
    ...before,
    mappings: changedList(before.mappings, change.mappings, mappingKey),
    accepts: changedList(before.accepts, change.accepts, acceptKey),
    proofs: changedList(before.proofs, change.proofs, proofKey),
  };
}

/** Entries of a sorted list whose keys are higher than `key`, at most `max`. */
export function entriesAfter<T>(list: readonly T[], key: string, keyOf: KeyOf<T>, max: number): readonly T[] {
  const at = placeOf(list, key, keyOf);
  const found = list[at];
  const begin = found !== undefined && keyOf(found) === key ? at + 1 : at;
  return list.slice(begin, begin + max);
}

/** The mapping of an address, in a state whose mappings are sorted. */
export function mappingIn({ mappings }: Pick<GatewayState, "mappings">, address: string): Mapping | undefined {
  const found = mappings[placeOf(mappings, address, mappingKey)];
  return found?.address === address ? found : undefined;
}

/** Number of entries from these places on that are the same objects in both lists. */
function sharedRun(before: readonly object[], i: number, after: readonly object[], j: number): number {
  const most = Math.min(before.length - i, after.length - j);
  let run = 0;
  while (run < most && before[i + run] === after[j + run]) run++;
  return run;
}

function listChange<T extends object>(before: readonly T[], after: readonly T[], keyOf: KeyOf<T>): ListChange<T> {
  const gone: T[] = [];
  const set: T[] = [];
  if (before === after) return { gone, set };
  if (before.length === 0) return { gone, set: after };
  for (let i = 0, j = 0; i < before.length || j < after.length;) {
    const old = before[i];
    const fresh = after[j];
    if (old === fresh) {
      const run = sharedRun(before, i, after, j);
      i += run;
      j += run;
      continue;
    }
    const order = old === undefined ? 1 : fresh === undefined ? -1 : compareText(keyOf(old as T), keyOf(fresh as T));
    if (order === 0 && isSame(old as T, fresh as T)) {
      i++;
      j++;
      continue;
    }
    if (order <= 0) {
      gone.push(old as T);
      i++;
    }
    if (order >= 0) {
      set.push(fresh as T);
      j++;
    }
  }
  return { gone, set };
}

function changedList<T>(list: readonly T[], { gone, set }: ListChange<T>, keyOf: KeyOf<T>): readonly T[] {
  if (gone.length + set.length === 0) return list;
  const changed = list.slice();
  const replaced = new Set(set.map(keyOf));
  for (const entry of gone) {
    const key = keyOf(entry);
    if (replaced.has(key)) continue;
    const at = placeOf(changed, key, keyOf);
    const found = changed[at];
    if (found !== undefined && keyOf(found) === key) changed.splice(at, 1);
  }
  for (const entry of set) {
    const key = keyOf(entry);
    const at = placeOf(changed, key, keyOf);
    const found = changed[at];
    changed.splice(at, found !== undefined && keyOf(found) === key ? 1 : 0, entry);
  }
  return changed;
}

/** Index of the first entry whose key is not lower. */
function placeOf<T>(list: readonly T[], key: string, keyOf: KeyOf<T>): number {
  let low = 0;
  let high = list.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (keyOf(list[middle] as T) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Entries hold only texts, numbers, truth values and lists of texts. */
function isSame<T extends object>(a: T, b: T): boolean {
  const names = Object.keys(a) as (keyof T)[];
  const isEqual = (name: keyof T) => a[name] === b[name] || String(a[name]) === String(b[name]);
  return names.length === Object.keys(b).length && names.every(isEqual);
}
