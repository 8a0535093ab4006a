/**
 * Finds entries in the lists of a node's state and status. Each remap looks for its own entries, so with a search through the
 * list, the time for all remaps would be quadratic. A long list gets an index at its first look-up, and must not change afterwards.
 */

/** A shorter list is searched faster than it is indexed. */
const indexedFrom = 16;

const indexes = new WeakMap<readonly object[], Map<PropertyKey, ReadonlyMap<unknown, readonly object[]>>>();

/** The entries whose field has this value, in the order of the list. */
export function entriesWith<Entry extends object, Field extends keyof Entry>(
  list: readonly Entry[] | undefined,
  field: Field,
  value: Entry[Field] | undefined,
): readonly Entry[] {
  if (list === undefined) return [];
  if (list.length < indexedFrom) return list.filter((entry) => entry[field] === value);
  const byField = indexes.get(list) ?? new Map<PropertyKey, ReadonlyMap<unknown, readonly object[]>>();
  if (!byField.has(field)) {
    const index = Map.groupBy(list, (entry) => entry[field]);
    indexes.set(list, byField.set(field, index));
  }
  return (byField.get(field)?.get(value) ?? []) as readonly Entry[];
}

/** The first entry whose field has this value. */
export function entryWith<Entry extends object, Field extends keyof Entry>(
  list: readonly Entry[] | undefined,
  field: Field,
  value: Entry[Field] | undefined,
): Entry | undefined {
  return entriesWith(list, field, value)[0];
}

/** The report about this generation of an address. */
export function reportAbout<Report extends { readonly address: string; readonly generation: bigint }>(
  reports: readonly Report[] | undefined,
  address: Report["address"],
  generation: bigint,
): Report | undefined {
  return entriesWith(reports, "address", address).find((report) => report.generation === generation);
}
