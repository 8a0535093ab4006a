/**
 * The inventory entries that only say that a node or its cordon is gone. A fleet that replaces its machines would add them
 * forever, so the store keeps only the newest.
 */
import type { InventoryEntry } from "../../core/inventory/inventory.ts";

/**
 * More than the replaced entries that the store keeps, so no earlier entry about the node is left when its removal goes.
 * Also enough for the list of departed instances.
 */
export const removalsKept = 1_024;

export class StoredRemovals {
  /** The nodes whose removal is stored, oldest first. Some may have registered again. */
  readonly nodes: Set<string> = new Set();
  /** By subject, oldest first. */
  readonly #entries = new Map<string, { readonly key: string; readonly node: string | undefined }>();
  readonly #subjects = new Map<string, string>();

  /** Takes the newest entry of a subject. */
  put(key: string, subject: string, entry: InventoryEntry): void {
    this.#subjects.delete(this.#entries.get(subject)?.key ?? "");
    this.#entries.delete(subject);
    const node = entry.kind === "node-removed" ? entry.name : undefined;
    if (node === undefined && (entry.kind !== "cordon" || entry.cordoned)) return;
    if (node !== undefined) this.nodes.add(node);
    this.#entries.set(subject, { key, node });
    this.#subjects.set(key, subject);
  }

  /** The keys of the oldest entries beyond the limit, at most `max`. */
  surplus(max: number): readonly string[] {
    const count = Math.min(max, this.#entries.size - removalsKept);
    return count <= 0 ? [] : [...this.#subjects.keys()].slice(0, count);
  }

  /** Call it when a key leaves the store. Returns the subject about which the store no longer says anything. */
  remove(key: string): string | undefined {
    const subject = this.#subjects.get(key);
    if (subject === undefined) return undefined;
    this.nodes.delete(this.#entries.get(subject)?.node ?? "");
    this.#entries.delete(subject);
    this.#subjects.delete(key);
    return subject;
  }
}
