/** The file with a host's last moves. The agent and the commands that cut both change it, and neither waits for the other. */
import { renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { networkIdentity, systemBootId } from "../../host/kernel/network-identity.ts";
import { readDurableFile } from "../../runtime/durable-file.ts";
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

  constructor(directory: Directory, warn: (message: string) => void) {
    this.#path = historyPath(directory);
    this.#warn = warn;
  }

  /** The oldest first. */
  moves(): readonly RecordedMove[] {
    return this.#read().moves;
  }

  /** Returns false if another process is writing. The next call then saves these observations too. */
  note(observations: readonly Observation[]): boolean {
    this.#unsaved = [...this.#unsaved, ...observations.filter((each) => this.#isNew(each))].slice(-unsavedMax);
    try {
      return this.#unsaved.length === 0 || this.#save();
    } catch (error) {
      if (!this.#hasWarned) this.#warn(`could not write ${this.#path}, so the history lacks moves: ${error}`);
      this.#hasWarned = true;
      return true;
    }
  }

  #isNew(seen: Observation): boolean {
    if (seen.kind !== "look") return seen.kind === "ended" || seen.count !== 0;
    const last = this.#looks.get(seen.address);
    const text = `${seen.holds} ${seen.peer} ${seen.remaining}`;
    this.#looks.set(seen.address, text);
    return text !== last;
  }

  #read(): History {
    return this.#unsaved.reduce(observe, inBoot(this.#saved(), this.#boot));
  }

  /** A crash of the host may leave the file empty. */
  #saved(): History {
    const text = readDurableFile(this.#path);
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
}
