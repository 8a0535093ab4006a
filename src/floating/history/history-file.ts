/** The file with a host's last moves. The agent and the commands that cut both change it, and neither waits for the other. */
import { renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { readFile, rename, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { networkIdentity, systemBootId } from "../../host/kernel/network-identity.ts";
import { inDiskQueue } from "../../runtime/disk-queue.ts";
import { readDurableFile } from "../../runtime/durable-file.ts";
import { systemCodeOf } from "../../runtime/service-error.ts";
import { mirrorOf } from "../../runtime/small-files.ts";
import {
  type History,
  historySchema,
  inBoot,
  type Look,
  type Observation,
  observe,
  type RecordedMove,
} from "./moves.ts";

type Directory = { readonly stateDirectory: string };

/** An older lock is that of a process that was killed. */
const lockMaxMs = 2_000;
const unsavedMax = 4_096;

export const historyPath = ({ stateDirectory }: Directory): string => join(stateDirectory, "floating-history.json");

/** Returns the times for a {@link Look}. Call it before reading the kernel. */
export function lookTime(): Pick<Look, "atMs" | "uptimeMs"> {
  return { atMs: Date.now(), uptimeMs: Number(process.hrtime.bigint() / 1_000_000n) };
}

export class HistoryFile {
  readonly #path: string;
  readonly #boot = networkIdentity(systemBootId());
  readonly #warn: (message: string) => void;
  /** The last look at each address, without its time. */
  readonly #looks = new Map<string, string>();
  #unsaved: readonly Observation[] = [];
  #hasWarned = false;
  #isQueued = false;

  constructor(directory: Directory, warn: (message: string) => void) {
    this.#path = historyPath(directory);
    this.#warn = warn;
  }

  /** The oldest first. */
  moves(): readonly RecordedMove[] {
    return this.#read().moves;
  }

  /** Returns false if another process is writing, and in the agent. If they are still unsaved, the next call saves these observations too. */
  note(observations: readonly Observation[]): boolean {
    this.#unsaved = [...this.#unsaved, ...observations.filter((each) => this.#isNew(each))].slice(-unsavedMax);
    if (this.#unsaved.length === 0) return true;
    try {
      if (mirrorOf(this.#path) === undefined) return this.#save();
      this.#saveLater();
      return false;
    } catch (error) {
      this.#noteFailure(error);
      return true;
    }
  }

  #noteFailure(error: unknown): void {
    if (!this.#hasWarned) this.#warn(`could not write ${this.#path}, so the history lacks moves: ${error}`);
    this.#hasWarned = true;
  }

  #isNew(seen: Observation): boolean {
    if (seen.kind !== "look") return seen.kind === "ended" || seen.count !== 0;
    const last = this.#looks.get(seen.address);
    const text = `${seen.holds} ${seen.peer} ${seen.remaining}`;
    this.#looks.set(seen.address, text);
    return text !== last;
  }

  #read(text = readDurableFile(this.#path)): History {
    return this.#unsaved.reduce(observe, inBoot(this.#parse(text), this.#boot));
  }

  /** A crash of the host may leave the file empty. */
  #parse(text: string | undefined): History {
    try {
      return historySchema.parse(JSON.parse(text ?? ""));
    } catch {
      return { boot: this.#boot, looks: {}, moves: [] };
    }
  }

  /** The temporary file is also the lock. The method omits fsync, because fsync may block for seconds. */
  #save(): boolean {
    const lock = `${this.#path}.new`;
    const lockedAtMs = statSync(lock, { throwIfNoEntry: false })?.mtimeMs;
    if (lockedAtMs !== undefined && Math.abs(Date.now() - lockedAtMs) > lockMaxMs) rmSync(lock, { force: true });
    try {
      writeFileSync(lock, "", { flag: "wx", mode: 0o600 });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EEXIST") return false;
      throw error;
    }
    writeFileSync(lock, `${JSON.stringify(this.#read())}\n`);
    renameSync(lock, this.#path);
    this.#unsaved = [];
    this.#hasWarned = false;
    return true;
  }

  #saveLater(): void {
    if (this.#isQueued) return;
    this.#isQueued = true;
    inDiskQueue(() => this.#saveInQueue()).catch((error: unknown) => this.#noteFailure(error));
  }

  /** As `#save`, for the agent, whose main thread must not wait for the disk. */
  async #saveInQueue(): Promise<void> {
    this.#isQueued = false;
    if (this.#unsaved.length === 0) return;
    const lock = `${this.#path}.new`;
    const lockedAtMs = (await stat(lock).catch(() => undefined))?.mtimeMs;
    if (lockedAtMs !== undefined && Math.abs(Date.now() - lockedAtMs) > lockMaxMs) await rm(lock, { force: true });
    try {
      await writeFile(lock, "", { flag: "wx", mode: 0o600 });
    } catch (error) {
      if (systemCodeOf(error) === "EEXIST") return;
      throw error;
    }
    const text = await readFile(this.#path, "utf8").catch((error: unknown) =>
      systemCodeOf(error) === "ENOENT" ? "" : Promise.reject(error),
    );
    const saved = new Set(this.#unsaved);
    await writeFile(lock, `${JSON.stringify(this.#read(text))}\n`);
    await rename(lock, this.#path);
    this.#unsaved = this.#unsaved.filter((each) => !saved.has(each));
    this.#hasWarned = false;
  }
}
