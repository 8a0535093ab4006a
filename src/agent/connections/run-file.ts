/**
 * What a run of the agent leaves for the next one. The file exists while connection events are on. Its time of modification
 * says until when they are complete, so that the agent need not write to it while it has no events.
 */
import { readFileSync, statSync } from "node:fs";
import { rename, rm, utimes, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { addressField } from "../../runtime/config-fields.ts";
import { inDiskQueue, unlessOverdue } from "../../runtime/disk-queue.ts";

const runSchema = z.object({
  /** Boot and network namespace. No connection outlives them. */
  kernel: z.string(),
  addresses: z.array(addressField),
  /** Whether the trackers have the opening times that the ids contain. */
  isRecovered: z.boolean(),
  /** Absent: the host has had connection events since version 0.5.0, which left the counting to the operator. */
  countsBytes: z.boolean().optional(),
  clock: z.array(z.object({ offsetMs: z.number(), fromMs: z.number(), untilMs: z.number() })).optional(),
  /** See confirmed-batches.ts. Versions up to 0.7.0 leave it out. */
  confirmed: z
    .array(z.object({ address: addressField, sequence: z.int().min(1), checksum: z.int(), sinceMs: z.number() }))
    .optional(),
});

export type Run = z.infer<typeof runSchema> & { readonly completeUntilMs: number };

export const runFileIn = (stateDirectory: string): string => join(stateDirectory, "connection-events.json");

export class RunFile {
  readonly #path: string;
  #written = "";

  constructor(stateDirectory: string) {
    this.#path = runFileIn(stateDirectory);
  }

  /** Undefined if the file is missing or damaged. The stream then shows whether there was an earlier run. */
  read(): Run | undefined {
    try {
      const run = runSchema.parse(JSON.parse(readFileSync(this.#path, "utf8")));
      return { ...run, completeUntilMs: Math.floor(statSync(this.#path).mtimeMs) };
    } catch {
      return undefined;
    }
  }

  /** Rejects if the write fails or is overdue. */
  write(run: Run): Promise<void> {
    return unlessOverdue(this.#path, () => inDiskQueue(() => this.#write(run)));
  }

  /** Rejects like {@link write}. */
  remove(): Promise<void> {
    return unlessOverdue(this.#path, () => inDiskQueue(() => this.#remove()));
  }

  async #write({ completeUntilMs, ...run }: Run): Promise<void> {
    const text = JSON.stringify(run);
    const time = new Date(completeUntilMs);
    const fresh = `${this.#path}.new`;
    const isSame = text === this.#written;
    this.#written = "";
    if (isSame) await utimes(this.#path, time, time);
    else {
      await writeFile(fresh, text);
      await utimes(fresh, time, time);
      await rename(fresh, this.#path);
    }
    this.#written = text;
  }

  async #remove(): Promise<void> {
    this.#written = "";
    await rm(this.#path, { force: true });
  }
}
