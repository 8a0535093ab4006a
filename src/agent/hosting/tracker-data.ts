/**
 * The hosted tracker's data on disk, the only part of it that outlives the agent.
 *
 * The data may still be needed: a copy that is being handed over counts until its new holder has caught up. An agent
 * that finds data therefore starts the tracker, whatever the epochs say, and removes the data when the tracker no
 * longer holds any copy.
 */
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";

export class TrackerData {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  exists(): boolean {
    return existsSync(join(this.#directory, "flows"));
  }

  /**
   * Call it only while no tracker runs. The database goes last, so that after a crash the next call completes the
   * removal.
   */
  async remove(): Promise<void> {
    for (const name of ["epoch", "flows"]) await rm(join(this.#directory, name), { recursive: true, force: true });
  }
}
