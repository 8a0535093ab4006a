/** Keeps the tables of src/host/dataplane/agent/copy-table.ts in the kernel. */

import { addressFamilies } from "../../core/flow/address.ts";
import { copyTable, copyTableName } from "../../host/dataplane/agent/copy-table.ts";
import type { RuleScope } from "../../host/dataplane/agent/rule-scope.ts";
import {
  noObjects,
  objectsOf,
  removeTable,
  renderUpdate,
  type TableObjects,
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

  /** Returns commands for the transaction of the main table. Call `written` when the kernel has executed them. */
  update(scope: RuleScope): { readonly text: string; written(): void } {
    const wanted = new Map<string, TableObjects>();
    const commands = addressFamilies.map((family) => {
      const table = copyTableName(family);
      const content = copyTable(scope, family);
      if (content === undefined) return this.#present.has(table) ? removeTable(table) : "";
      wanted.set(table, objectsOf(content));
      return renderUpdate(table, content, this.#present.get(table) ?? noObjects);
    });
    return {
      text: commands.join(""),
      written: () => {
        this.#present = wanted;
      },
    };
  }
}
