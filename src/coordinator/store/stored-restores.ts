/**
 * The keys that say that the store comes from a backup. `baton restore` creates `restore.<id>`, and the leader that ends the
 * roll call creates `restore.<id>.ended`. Version 0.3.0 ignores both.
 */
import type { KvBucket } from "../../cluster/bus/kv.ts";
import { decodeRestore, encodeEntry, type Restore } from "./stored.ts";

export const restoreEndKey = (id: string): string => `restore.${id}.ended`;

/** Call it before a coordinator reads the restored store. */
export async function markRestored(
  bucket: Pick<KvBucket, "create">,
  restore: Restore,
  signal: AbortSignal,
): Promise<void> {
  await bucket.create(`restore.${restore.id}`, encodeEntry(restore, "restore"), signal);
}

export class StoredRestores {
  readonly #all = new Map<string, Restore>();
  readonly #ended = new Set<string>();

  /** There are several if a backup was made during a roll call. */
  get open(): readonly Restore[] {
    return [...this.#all.values()].filter(({ id }) => !this.#ended.has(id));
  }

  /** Throws StoredValueError. */
  put(key: string, data: Uint8Array): void {
    const [, id = ""] = key.split(".");
    if (key === restoreEndKey(id)) this.#ended.add(id);
    else this.#all.set(id, decodeRestore(key, data));
  }
}
