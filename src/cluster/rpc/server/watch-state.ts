/** The state that the readers of WatchCluster have been sent, as encoded rows. */
import {
  type ClusterChange,
  type ClusterTable,
  clusterTables,
  rowKeys,
  type TableChange,
  type TableChanges,
} from "../../../core/api/cluster-change.ts";
import { type FactName, factFragments, fragment, rowFragment } from "../codec/watch-codec.ts";

/** The messages of one change. */
export interface Batch {
  /** Goes before the pages, to readers that may list the credentials. */
  readonly access: Buffer | undefined;
  readonly pages: readonly Buffer[];
  readonly bytes: number;
}

type EncodedTable = TableChange<readonly [key: string, row: Uint8Array]>;

/** A message ends with the row that makes it larger than this. */
const pageBytes = 65_536;
const more: Uint8Array = fragment({ more: true });

export class WatchState {
  readonly #tables = new Map<ClusterTable, Map<string, Uint8Array>>();
  readonly #facts = new Map<FactName, Uint8Array>();
  #bytes = 0;
  #whole: Batch | undefined;

  get bytes(): number {
    return this.#bytes;
  }

  whole(): Batch {
    this.#whole ??= batchOf(
      [...this.#tables].flatMap(([name, rows]) => [fragment({ whole: [name] }), ...rows.values()]),
      [...this.#facts],
    );
    return this.#whole;
  }

  /** Encodes the change in short steps. The last step applies it, and calls `onBatch` with what really differs. */
  *take(change: ClusterChange, onBatch: (batch: Batch) => void): Generator<void, void> {
    const encoded: [ClusterTable, EncodedTable][] = [];
    for (const name of clusterTables) {
      const table = yield* encodeTable(name, change);
      if (table !== undefined) encoded.push([name, table]);
    }
    const rows = encoded.flatMap(([name, table]) => this.#apply(name, table));
    const facts = [...factFragments(change)].filter(([name, fact]) => this.#put(this.#facts, name, fact));
    if (rows.length + facts.length === 0) return;
    this.#whole = undefined;
    onBatch(batchOf(rows, facts));
  }

  #apply(name: ClusterTable, { isWhole, rows, removed }: EncodedTable): Uint8Array[] {
    const fragments = this.#tables.has(name) ? [] : [fragment({ whole: [name] })];
    const table = this.#tables.get(name) ?? new Map<string, Uint8Array>();
    this.#tables.set(name, table);
    const missing = new Set(isWhole ? table.keys() : []);
    for (const [key, row] of rows) {
      missing.delete(key);
      if (this.#put(table, key, row)) fragments.push(row);
    }
    for (const key of [...missing, ...removed]) {
      this.#bytes -= table.get(key)?.length ?? 0;
      if (table.delete(key)) fragments.push(fragment({ removed: [{ table: name, key }] }));
    }
    return fragments;
  }

  /** Returns whether that is a change. */
  #put<Key>(values: Map<Key, Uint8Array>, key: Key, value: Uint8Array): boolean {
    const known = values.get(key);
    if (known !== undefined && Buffer.compare(known, value) === 0) return false;
    this.#bytes += value.length - (known?.length ?? 0);
    values.set(key, value);
    return true;
  }
}

function* encodeTable<Name extends ClusterTable>(
  name: Name,
  change: TableChanges,
): Generator<void, EncodedTable | undefined> {
  const table = change[name];
  if (table === undefined) return undefined;
  const rows: [string, Uint8Array][] = [];
  for (const row of table.rows) {
    rows.push([rowKeys[name](row), rowFragment(name, row)]);
    yield;
  }
  return { ...table, rows };
}

function batchOf(rows: readonly Uint8Array[], facts: readonly (readonly [FactName, Uint8Array])[]): Batch {
  const access = facts.find(([name]) => name === "access")?.[1];
  const pages: Buffer[] = [];
  const page: Uint8Array[] = [];
  let filledBytes = 0;
  for (const part of [...rows, ...facts.map(([, fact]) => fact).filter((fact) => fact !== access)]) {
    if (filledBytes > pageBytes) {
      pages.push(Buffer.concat([...page.splice(0), more]));
      filledBytes = 0;
    }
    page.push(part);
    filledBytes += part.length;
  }
  pages.push(Buffer.concat(page));
  const bytes = pages.reduce((sum, { length }) => sum + length, access?.length ?? 0);
  return { access: access && Buffer.concat([access, more]), pages, bytes };
}
