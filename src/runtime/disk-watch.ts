/** Finds a full, read-only or stalled disk, also while a service has nothing to store. */
import { randomUUID } from "node:crypto";
import { constants, type FileHandle, open, statfs, unlink } from "node:fs/promises";
import { join } from "node:path";
import { isDiskStalled } from "../core/status/disk-trouble.ts";
import { systemClock } from "./clock.ts";
import { diskFaultOf } from "./disk-fault.ts";
import { limitWrite } from "./disk-limit.ts";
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
/** The directories of one file system share a flush. */
const flushIntervalMinMs = 4_000;
/** O_TMPFILE of open(2). */
const unnamedFlags = 0o20000000 | constants.O_DIRECTORY | constants.O_WRONLY;
const fileMode = 0o600;
const outdatedMount = "baton's services have started on a read-only disk, and need a restart to write to it";

/** When each directory has last accepted bytes, and its file system. A fault removes its entry. */
const written = new Map<string, { readonly atMs: number; readonly device: number }>();
/** When the last flush of each file system began. */
const flushedMs = new Map<number, number>();
/** The result of the one probe that runs, until its write has ended. A write that hangs keeps a thread of libuv's pool, which has only four. */
let running: Promise<string | undefined> | undefined;

/**
 * Names the first directory whose disk refuses a write, or does not complete it in time. Skips those that are missing, or closed to
 * this user. While an earlier write of this process is overdue, it names the directory of that one at once.
 */
export async function probeDisks(directories: readonly string[]): Promise<string | undefined> {
  for (const directory of new Set(directories)) {
    while (running !== undefined) {
      const earlier = await running;
      if (isDiskStalled(earlier)) return earlier;
    }
    running = limitWrite(systemClock, directory, (onProgress) => writeProbe(directory, onProgress));
    const fault = await running;
    if (fault !== undefined) return fault;
  }
  return undefined;
}

/** Returns the disk's error. A frozen file system blocks the new file, and a device that hangs blocks only the flush. */
async function writeProbe(directory: string, onProgress: () => void): Promise<string | undefined> {
  try {
    await using file = await openUnnamed(directory);
    onProgress();
    const bytes = await bytesToWrite(directory);
    const known = bytes === 0 ? written.get(directory) : undefined;
    const device = known?.device ?? (await file.stat()).dev;
    await flushIfDue(file, device);
    onProgress();
    if (bytes === 0) return undefined;
    await file.writeFile(Buffer.alloc(bytes));
    written.set(directory, { atMs: systemClock.monotonicMs(), device });
    return undefined;
  } catch (error) {
    written.delete(directory);
    flushedMs.clear();
    return diskFaultOf(error);
  } finally {
    running = undefined;
  }
}

/** The file is still empty, so only its inode reaches the device. */
async function flushIfDue(file: FileHandle, device: number): Promise<void> {
  const nowMs = systemClock.monotonicMs();
  if (nowMs - (flushedMs.get(device) ?? Number.NEGATIVE_INFINITY) < flushIntervalMinMs) return;
  flushedMs.set(device, nowMs);
  await file.sync();
}

async function bytesToWrite(directory: string): Promise<number> {
  const lastMs = written.get(directory)?.atMs;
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
    const needsRestart = fault !== undefined && !isDiskStalled(fault) && (await this.#hasOutdatedMount());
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
