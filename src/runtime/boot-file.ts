/**
 * Small files that a host must be able to change while its disk is full or read-only. The content then goes to /run, where it lasts
 * until the next boot or the next successful write.
 *
 * A running service always writes to /run first, and its mirror takes the change to the disk. So the change outlasts a crash of the
 * service from the first moment, although the service does not wait for the disk.
 */
import { createHash } from "node:crypto";
import { existsSync, unlinkSync, writeFileSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { diskFaultOf } from "./disk-fault.ts";
import { replaceFile } from "./disk-queue.ts";
import { hasDurableFile, readDurableFile, writeAtOnce } from "./durable-file.ts";
import { mirrorOf, privateFileMode } from "./small-files.ts";

/** The RuntimeDirectory of baton-agent.service. */
const spareDirectory = "/run/baton-agent";
/** Hides a file that a read-only disk keeps. */
const removed = "";

export function spareOf(path: string): string {
  const directory = createHash("sha256")
    .update(dirname(resolve(path)))
    .digest("hex")
    .slice(0, 16);
  return join(spareDirectory, `${directory}-${basename(path)}`);
}

/** Undefined if the file does not exist. */
export function readBootFile(path: string): string | undefined {
  const spare = readIfPresent(spareOf(path));
  return spare === removed ? undefined : (spare ?? readIfPresent(path));
}

/** An idle agent looks twice a second, and an exception takes much longer than this test. */
function readIfPresent(path: string): string | undefined {
  return hasDurableFile(path) ? readDurableFile(path) : undefined;
}

/** Returns whether the disk has the content already. @throws Error if /run can't be written either */
export function writeBootFile(path: string, content: string): boolean {
  if (changeLater(path, content)) return false;
  if (tryDisk(() => writeAtOnce(path, content))) {
    unlinkIfPresent(spareOf(path));
    return true;
  }
  writeSpare(path, content);
  tryDisk(() => unlinkIfPresent(`${path}.new`));
  // The old content must not come back after a reboot. Its room may be enough for the new one.
  if (tryDisk(() => writeFileSync(path, content, { mode: 0o600, flush: true }))) return true;
  tryDisk(() => unlinkIfPresent(path));
  return false;
}

export function removeBootFile(path: string): void {
  if (mirrorOf(path)?.has(path) === false && !existsSync(spareOf(path))) return;
  if (changeLater(path, removed)) return;
  if (tryDisk(() => unlinkIfPresent(path))) unlinkIfPresent(spareOf(path));
  else writeSpare(path, removed);
}

/** Returns false if the caller must change the disk itself: it has no mirror, or only the disk can keep the change. */
function changeLater(path: string, text: string): boolean {
  const mirror = mirrorOf(path);
  if (mirror === undefined) return false;
  const content = text === removed ? undefined : { text, mode: privateFileMode, mtimeMs: Date.now() };
  try {
    writeSpare(path, text);
  } catch {
    mirror.change(path, { content, store: async () => undefined });
    return false;
  }
  mirror.change(path, { content, store: () => moveToDisk(path, text) });
  return true;
}

async function moveToDisk(path: string, text: string): Promise<void> {
  // A command may change the file meanwhile, and then removes or replaces the spare one.
  const isNewest = (): boolean => readIfPresent(spareOf(path)) === text;
  if (!isNewest()) return;
  if (text === removed) await rm(path, { force: true });
  else
    await replaceFile(path, text, { temporary: `${path}.service.new` }).catch(async (error: unknown) => {
      // The old content must not come back after a reboot. Its room may be enough for the new one.
      await writeFile(path, text, { mode: privateFileMode, flush: true }).catch(async () => {
        await rm(path, { force: true });
        throw error;
      });
    });
  if (isNewest()) unlinkIfPresent(spareOf(path));
}

/** Unlike rmSync, it reports the system's error code in all versions of Node.js. */
function unlinkIfPresent(path: string): void {
  try {
    unlinkSync(path);
  } catch (error) {
    if (existsSync(path)) throw error;
  }
}

function writeSpare(path: string, content: string): void {
  try {
    writeAtOnce(spareOf(path), content, {
      makesDirectory: true,
      flush: false,
      temporary: `${spareOf(path)}.${process.pid}.new`,
    });
  } catch (cause) {
    throw new Error(`the disk of ${path} is full or can't be written, and neither can ${spareDirectory}`, { cause });
  }
}

function tryDisk(change: () => void): boolean {
  try {
    change();
    return true;
  } catch (error) {
    if (diskFaultOf(error) !== undefined) return false;
    throw error;
  }
}
