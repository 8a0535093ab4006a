/** Keeps the tables of src/host/dataplane/agent/copy-table.ts in the kernel. */

import { addressFamilies } from "../../core/flow/address.ts";
import { copyTable, copyTableName } from "../../host/dataplane/agent/copy-table.ts";
import type { RuleScope } from "../../host/dataplane/agent/rule-scope.ts";
import {
  noObjects,
  removalOf,
  type TableObjects,
  type TableUpdate,
  updateOf,
} from "../../host/dataplane/nft/table-update.ts";

export const copyTableNames: readonly string[] = addressFamilies.map(copyTableName);

export class CopyTables {
  /** By the names of the tables that the kernel has. */
  #present = new Map<string, TableObjects>();

  /** @param list returns undefined if the kernel has no such table */
  reread(list: (table: string) => TableObjects | undefined): void {
    this.#present = new Map();
    for (const table of copyTableNames) {
      const objects = list(table);
      if (objects !== undefined) this.#present.set(table, objects);
    }
  }

  get objects(): ReadonlyMap<string, TableObjects> {
    return this.#present;
  }

  /** Call {@link written} when the kernel has executed the commands. */
  update(scope: RuleScope): TableUpdate[] {
    return addressFamilies.map((family) => {
      const table = copyTableName(family);
      const content = copyTable(scope, family);
      const present = this.#present.get(table);
      return content === undefined ? removalOf(table, present) : updateOf(table, content, present ?? noObjects);
    });
  }

  written(updates: readonly TableUpdate[]): void {
    this.#present = new Map(updates.flatMap(({ table, wanted }) => (wanted === noObjects ? [] : [[table, wanted]])));
  }
}
