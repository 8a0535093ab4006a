/** Finds a full or read-only disk, also while a service has nothing to store. */
import { randomUUID } from "node:crypto";
import { constants, type FileHandle, open, statfs, unlink } from "node:fs/promises";
import { join } from "node:path";
import { systemClock } from "./clock.ts";
import { diskFaultOf } from "./disk-fault.ts";
import { isUnderSystemd } from "./lifetime.ts";
import type { Logger } from "./log.ts";
import { isFileSystemReadOnly } from "./mounts.ts";
import { everyPulse } from "./pulse.ts";

/** A full disk often has a few blocks left. The file ends before the kernel writes these bytes to the device. */
const probeBytes = 65_536;
/** With this much free space, an empty file is enough to show that the disk accepts writes. */
const ampleBytes = 64 * 1024 ** 2;
/** Only written bytes show that a user's quota is used up. */
const writeIntervalMs = 60_000;
const blockBytes = 4_096;
const probeIntervalMs = 5_000;
/** O_TMPFILE of open(2). */
const unnamedFlags = 0o20000000 | constants.O_DIRECTORY | constants.O_WRONLY;
const fileMode = 0o600;
const outdatedMount = "baton's services have started on a read-only disk, and need a restart to write to it";

/** When each directory has last accepted bytes. A fault removes its entry. */
const writtenMs = new Map<string, number>();

/** Names the first directory whose disk refuses a write. Skips those that are missing, or closed to this user. */
export async function probeDisks(directories: readonly string[]): Promise<string | undefined> {
  for (const directory of directories) {
    try {
      await using file = await openUnnamed(directory);
      const bytes = await bytesToWrite(directory);
      if (bytes === 0) continue;
      await file.writeFile(Buffer.alloc(bytes));
      writtenMs.set(directory, systemClock.monotonicMs());
    } catch (error) {
      writtenMs.delete(directory);
      const fault = diskFaultOf(error);
      if (fault !== undefined) return `can't write to ${directory}: ${fault}`;
    }
  }
  return undefined;
}

async function bytesToWrite(directory: string): Promise<number> {
  const lastMs = writtenMs.get(directory);
  if (lastMs === undefined) return probeBytes;
  const { bavail, bsize } = await statfs(directory);
  if (bavail * bsize < ampleBytes) return probeBytes;
  return systemClock.monotonicMs() - lastMs < writeIntervalMs ? 0 : blockBytes;
}

async function openUnnamed(directory: string): Promise<FileHandle> {
  try {
    return await open(directory, unnamedFlags, fileMode);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOTSUP") throw error;
    const path = join(directory, `.probe-${randomUUID()}`);
    await using onFailure = new AsyncDisposableStack();
    const file = onFailure.use(await open(path, "wx", fileMode));
    await unlink(path);
    onFailure.move();
    return file;
  }
}

export class DiskWatch implements Disposable {
  readonly #directories: readonly string[];
  readonly #log: Logger;
  readonly #timer: Disposable;
  /** The directories whose file system was read-only during the present trouble. */
  readonly #readOnly = new Set<string>();
  #isProbing = false;
  #trouble: string | undefined;

  constructor(directories: readonly string[], log: Logger) {
    this.#directories = directories;
    this.#log = log;
    this.#timer = everyPulse(systemClock, probeIntervalMs, () => void this.#probe());
    void this.#probe();
  }

  get trouble(): string | undefined {
    return this.#trouble;
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]();
  }

  async #probe(): Promise<void> {
    if (this.#isProbing) return;
    this.#isProbing = true;
    const fault = await probeDisks(this.#directories);
    if (fault === undefined) this.#readOnly.clear();
    const needsRestart = fault !== undefined && (await this.#hasOutdatedMount());
    const trouble = needsRestart ? outdatedMount : fault;
    this.#isProbing = false;
    if (trouble === this.#trouble) return;
    this.#trouble = trouble;
    if (trouble === undefined) this.#log.info("the disk accepts writes again");
    else this.#log.error(trouble);
    if (needsRestart && isUnderSystemd()) process.kill(process.pid, "SIGTERM");
  }

  /** A systemd unit has its own copy of each mount. A copy that began as read-only stays so after the host's remount. */
  async #hasOutdatedMount(): Promise<boolean> {
    for (const directory of this.#directories) {
      if (await isFileSystemReadOnly(directory)) this.#readOnly.add(directory);
      else if (this.#readOnly.has(directory) && (await probeDisks([directory])) !== undefined) return true;
    }
    return false;
  }
}
