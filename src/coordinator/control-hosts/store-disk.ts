/** Checks the disk under the store of this host's NATS server. */
import { readFile, realpath, statfs } from "node:fs/promises";
import { isDiskStalled } from "../../core/status/disk-trouble.ts";
import { probeDisks } from "../../runtime/disk-watch.ts";
import { storeDirectoryIn } from "./nats-conf.ts";
import type { StoreDisk } from "./server-recovery.ts";

export class StoreDiskProbe {
  readonly #file: string;
  readonly #stateDirectory: string;
  /** The directory that the last probe has written to. */
  #directory: string | undefined;

  /**
   * `file`: nats.conf. Outside of `stateDirectory` only the free space counts, because the coordinator's systemd unit shows
   * other directories as read-only.
   */
  constructor(file: string, stateDirectory: string) {
    this.#file = file;
    this.#stateDirectory = stateDirectory;
  }

  /** Undefined if the store's directory is not known or not visible. */
  async probe(): Promise<StoreDisk | undefined> {
    // The write comes first, because only it has a time limit.
    const known = this.#directory;
    const trouble = known && (await probeDisks([known]));
    if (isDiskStalled(trouble)) return { trouble };
    try {
      const directory = await realpath(storeDirectoryIn(await readFile(this.#file, "utf8")));
      const { bavail, bsize } = await statfs(directory);
      const freeBytes = bavail * bsize;
      const isWritable = directory.startsWith(`${await realpath(this.#stateDirectory)}/`);
      this.#directory = isWritable ? directory : undefined;
      if (isWritable) return { freeBytes, trouble: directory === known ? trouble : await probeDisks([directory]) };
      return { freeBytes, trouble: freeBytes === 0 ? `has no space left in ${directory}` : undefined };
    } catch {
      return undefined;
    }
  }
}
