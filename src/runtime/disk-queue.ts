/**
 * Runs the writes of a process one at a time, off the main thread.
 *
 * A write to a stalled disk keeps a thread of libuv's pool until the disk works again. The pool has few threads, and name
 * resolution, crypto and LevelDB need them too. So all writes together get one.
 */
import { lstat, mkdir, open, readdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { privateDirectoryMode, privateFileMode, type WriteOptions } from "./small-files.ts";

/** The longest time for which a caller with other work waits for the disk. */
const overdueMs = 5_000;

let last: Promise<unknown> = Promise.resolve();
let runningSinceMs: number | undefined;

/** Waits as long as the disk takes. The caller must bound the number of its waiting jobs, and a job must not wait for another. */
export function inDiskQueue<T>(job: () => Promise<T>): Promise<T> {
  const result = last.then(async () => {
    runningSinceMs = performance.now();
    try {
      return await job();
    } finally {
      runningSinceMs = undefined;
    }
  });
  last = result.catch(() => undefined);
  return result;
}

export function isDiskOverdue(): boolean {
  return runningSinceMs !== undefined && performance.now() - runningSinceMs >= overdueMs;
}

/** Rejects if the work takes too long, which then continues unobserved. While a job is overdue, the work does not begin. */
export async function unlessOverdue<T>(path: string, work: () => Promise<T>): Promise<T> {
  const overdue = (): Error =>
    Object.assign(new Error(`can't write to ${path}: the disk does not answer`), { expected: true });
  if (isDiskOverdue()) throw overdue();
  let timer: NodeJS.Timeout | undefined;
  const limit = new Promise<never>((_resolve, reject) => {
    timer = setTimeout(() => reject(overdue()), overdueMs);
  });
  try {
    return await Promise.race([work(), limit]);
  } finally {
    clearTimeout(timer);
  }
}

/** For a job of the queue. After a crash, the file has either the old or the new content. */
export async function replaceFile(
  path: string,
  content: string | Iterable<string | Uint8Array>,
  { access, temporary = `${path}.new`, flush = true, makesDirectory = false }: WriteOptions = {},
): Promise<void> {
  if (makesDirectory) await mkdir(dirname(path), { recursive: true, mode: privateDirectoryMode });
  const file = await open(temporary, "w", privateFileMode);
  try {
    if (access !== undefined) {
      await file.chown(access.uid, access.gid);
      await file.chmod(access.mode);
    }
    for (const part of typeof content === "string" ? [content] : content) await file.writeFile(part);
    if (flush) await file.sync();
  } catch (error) {
    // On a full disk, each attempt would leave a file.
    await rm(temporary, { force: true });
    throw error;
  } finally {
    await file.close();
  }
  await rename(temporary, path);
  if (!flush) return;
  // A rename survives a crash only after its directory was flushed.
  const directory = await open(dirname(path), "r");
  await directory.sync().finally(() => directory.close());
}

/** For a job of the queue. Resolves when the parts are on the disk. */
export async function appendToFile(path: string, parts: Iterable<Uint8Array>): Promise<void> {
  const file = await open(path, "a", privateFileMode);
  try {
    for (const part of parts) await file.writeFile(part);
    await file.datasync();
  } finally {
    await file.close();
  }
}

/** For a job of the queue. It also removes a file. `rm` alone would remove a folder's files in all threads of the pool at once. */
export async function removeFolder(path: string): Promise<void> {
  const isFolder = (await lstat(path).catch(() => undefined))?.isDirectory() === true;
  for (const name of isFolder ? await readdir(path) : []) await removeFolder(join(path, name));
  await rm(path, { recursive: true, force: true });
}
