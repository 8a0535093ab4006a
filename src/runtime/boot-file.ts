/**
 * Small files that a host must be able to change while its disk is full or read-only. The content then goes to /run, where it lasts
 * until the next boot or the next successful write.
 */
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, unlinkSync, writeFileSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { diskFaultOf } from "./disk-fault.ts";
import { readDurableFile, writeDurableFile } from "./durable-file.ts";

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
  // An idle agent looks twice a second, and an exception takes much longer than this test.
  const read = (file: string): string | undefined => (existsSync(file) ? readDurableFile(file) : undefined);
  const spare = read(spareOf(path));
  return spare === removed ? undefined : (spare ?? read(path));
}

/** Returns whether the disk has the content. @throws Error if /run can't be written either */
export function writeBootFile(path: string, content: string): boolean {
  if (tryDisk(() => writeDurableFile(path, content))) {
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
  if (tryDisk(() => unlinkIfPresent(path))) unlinkIfPresent(spareOf(path));
  else writeSpare(path, removed);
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
    mkdirSync(spareDirectory, { recursive: true, mode: 0o700 });
    writeDurableFile(spareOf(path), content);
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
