/**
 * The hosted tracker's data on disk, the only part of it that outlives the agent.
 *
 * The data may still be needed: a copy that is being handed over counts until its new holder has caught up. An agent
 * that finds data therefore starts the tracker, whatever the epochs say, and removes the data when the tracker no
 * longer holds any copy.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { inDiskQueue, removeFolder } from "../../runtime/disk-queue.ts";

export class TrackerData {
  readonly #directory: string;
  #exists: boolean;

  constructor(directory: string) {
    this.#directory = directory;
    this.#exists = existsSync(join(directory, "flows"));
  }

  exists(): boolean {
    return this.#exists;
  }

  /** Call it when a tracker starts, which creates its database. */
  noteUse(): void {
    this.#exists = true;
  }

  /**
   * Call it only while no tracker runs. The database goes last, so that after a crash the next call completes the
   * removal.
   */
  async remove(): Promise<void> {
    for (const name of ["epoch", "flows"]) await inDiskQueue(() => removeFolder(join(this.#directory, name)));
    this.#exists = false;
  }
}
