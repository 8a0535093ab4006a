/** Checks the disk under the store of this host's NATS server. */
import { readFile, realpath, statfs } from "node:fs/promises";
import { probeDisks } from "../../runtime/disk-watch.ts";
import { storeDirectoryIn } from "./nats-conf.ts";
import type { StoreDisk } from "./server-recovery.ts";

/**
 * `file`: nats.conf. Outside of `stateDirectory` only the free space counts, because the coordinator's systemd unit shows
 * other directories as read-only. Undefined if the store's directory is not known or not visible.
 */
export async function probeStoreDisk(file: string, stateDirectory: string): Promise<StoreDisk | undefined> {
  try {
    const directory = await realpath(storeDirectoryIn(await readFile(file, "utf8")));
    const { bavail, bsize } = await statfs(directory);
    const freeBytes = bavail * bsize;
    if (directory.startsWith(`${await realpath(stateDirectory)}/`))
      return { freeBytes, trouble: await probeDisks([directory]) };
    return { freeBytes, trouble: freeBytes === 0 ? `has no space left in ${directory}` : undefined };
  } catch {
    return undefined;
  }
}
