/** Reads and writes small files atomically: after a crash, a file has either the old or the new content. */
import {
  closeSync,
  fchmodSync,
  fchownSync,
  fsyncSync,
  openSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  type Stats,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname } from "node:path";
import { systemCodeOf } from "./service-error.ts";

/** For a file that people maintain. It keeps its owner and mode, and a symbolic link keeps its target. */
export function replaceDurableFile(path: string, content: string): void {
  const stats = statSync(path, { throwIfNoEntry: false });
  const target = stats === undefined ? path : realpathSync(path);
  try {
    writeDurableFile(target, content, stats ?? { mode: 0o644, uid: -1, gid: -1 });
  } catch (error) {
    // A file that is mounted into a container can't be replaced.
    if (systemCodeOf(error) !== "EBUSY") throw error;
    rmSync(`${target}.new`);
    writeFileSync(target, content);
  }
}

/** Without `access`, only the owner can read the file. Processes that write the same file each need their own `temporary`. */
export function writeDurableFile(
  path: string,
  content: string,
  access?: Pick<Stats, "mode" | "uid" | "gid">,
  temporary = `${path}.new`,
): void {
  const file = openSync(temporary, "w", 0o600);
  try {
    if (access !== undefined) {
      fchownSync(file, access.uid, access.gid);
      fchmodSync(file, access.mode);
    }
    writeFileSync(file, content);
    fsyncSync(file);
  } catch (error) {
    // On a full disk, each attempt would leave a file.
    rmSync(temporary, { force: true });
    throw error;
  } finally {
    closeSync(file);
  }
  renameSync(temporary, path);
  const directory = openSync(dirname(path), "r");
  try {
    fsyncSync(directory);
  } finally {
    closeSync(directory);
  }
}

/** `undefined` if the file does not exist. */
export function readDurableFile(path: string): string | undefined {
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return undefined;
    throw error;
  }
}
