/** Makes files outlast a power cut. */
import { open, readdir } from "node:fs/promises";
import { join } from "node:path";

/** Flushes a file, or the names in a directory. */
export async function flush(path: string): Promise<void> {
  await using handle = await open(path, "r");
  await handle.sync();
}

export async function flushTree(directory: string): Promise<void> {
  for (const entry of await readdir(directory, { withFileTypes: true })) {
    if (entry.isDirectory()) await flushTree(join(directory, entry.name));
    if (entry.isFile()) await flush(join(directory, entry.name));
  }
  await flush(directory);
}
