/** What a reader of WatchCluster knows. */
import {
  applyRows,
  type ClusterChange,
  type ClusterRows,
  type ClusterTable,
  clusterTables,
  rowKeys,
  type TableChanges,
} from "../../src/core/api/cluster-change.ts";

type Tables = { readonly [Name in ClusterTable]: Map<string, ClusterRows[Name]> };

export class ClusterCopy {
  readonly tables = Object.fromEntries(clusterTables.map((name) => [name, new Map()])) as unknown as Tables;
  readonly changes: ClusterChange[] = [];

  take(change: ClusterChange): void {
    this.changes.push(change);
    for (const name of clusterTables) this.#apply(name, change);
  }

  /** Reads until the condition holds. */
  async until(changes: AsyncIterator<ClusterChange>, holds: (last: ClusterChange) => unknown): Promise<void> {
    for (;;) {
      const next = await changes.next();
      if (next.done) throw new Error("the watch has ended");
      this.take(next.value);
      if (holds(next.value)) return;
    }
  }

  #apply<Name extends ClusterTable>(name: Name, change: TableChanges): void {
    const table = change[name];
    if (table !== undefined) applyRows<ClusterRows[Name]>(this.tables[name], table, rowKeys[name]);
  }
}
