/**
 * Reads and writes small files atomically: after a crash, a file has either the old or the new content.
 *
 * A command waits for the disk. A running service does not: its mirror has the file (file-mirror.ts). A write that fails is then
 * logged and tried again, and throws nothing.
 */
import {
  closeSync,
  existsSync,
  fchmodSync,
  fchownSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { rm } from "node:fs/promises";
import { dirname } from "node:path";
import { systemCodeOf } from "./service-error.ts";
import { mirrorOf, mirrorOfFolder, privateDirectoryMode, privateFileMode, type WriteOptions } from "./small-files.ts";

/** For a file that people maintain. It keeps its owner and mode, and a symbolic link keeps its target. */
export function replaceDurableFile(path: string, content: string): void {
  const stats = statSync(path, { throwIfNoEntry: false });
  const target = stats === undefined ? path : realpathSync(path);
  try {
    writeDurableFile(target, content, { access: stats ?? { mode: 0o644, uid: -1, gid: -1 } });
  } catch (error) {
    // A file that is mounted into a container can't be replaced.
    if (systemCodeOf(error) !== "EBUSY") throw error;
    rmSync(`${target}.new`);
    writeFileSync(target, content);
  }
}

export function writeDurableFile(path: string, text: string, options: WriteOptions = {}): void {
  const mirror = mirrorOf(path);
  if (mirror === undefined) writeAtOnce(path, text, options);
  else mirror.write(path, text, options);
}

/** Waits for the disk, also in a service. */
export function writeAtOnce(
  path: string,
  content: string,
  { access, temporary = `${path}.new`, flush = true, makesDirectory = false }: WriteOptions = {},
): void {
  if (makesDirectory) mkdirSync(dirname(path), { recursive: true, mode: privateDirectoryMode });
  const file = openSync(temporary, "w", privateFileMode);
  try {
    if (access !== undefined) {
      fchownSync(file, access.uid, access.gid);
      fchmodSync(file, access.mode);
    }
    writeFileSync(file, content);
    if (flush) fsyncSync(file);
  } catch (error) {
    // On a full disk, each attempt would leave a file.
    rmSync(temporary, { force: true });
    throw error;
  } finally {
    closeSync(file);
  }
  renameSync(temporary, path);
  if (!flush) return;
  const directory = openSync(dirname(path), "r");
  try {
    fsyncSync(directory);
  } finally {
    closeSync(directory);
  }
}

export function removeDurableFile(path: string): void {
  const mirror = mirrorOf(path);
  if (mirror === undefined) rmSync(path, { force: true });
  else if (mirror.has(path)) mirror.change(path, { content: undefined, store: () => rm(path, { force: true }) });
}

export function hasDurableFile(path: string): boolean {
  return mirrorOf(path)?.has(path) ?? existsSync(path);
}

/** The names of the files. A missing directory has none. */
export function listDurableFiles(directory: string): readonly string[] {
  return mirrorOfFolder(directory)?.list(directory) ?? (existsSync(directory) ? readdirSync(directory) : []);
}

/** `undefined` if the file does not exist. */
export function modifiedAtMs(path: string): number | undefined {
  const mirror = mirrorOf(path);
  return (mirror === undefined ? statSync(path, { throwIfNoEntry: false }) : mirror.read(path))?.mtimeMs;
}

/** `undefined` if the file does not exist. */
export function readDurableFile(path: string): string | undefined {
  const mirror = mirrorOf(path);
  if (mirror !== undefined) return mirror.read(path)?.text;
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return undefined;
    throw error;
  }
}
