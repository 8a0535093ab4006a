/** The output and the result of every attempt of a soak's jobs, in one directory. Nothing in it is replaced. */
import { appendFileSync, existsSync, mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { watchPressure } from "../../run/demand/pressure.ts";
import { oneFailure, type Tally } from "../../run/tally.ts";
import type { Job } from "./jobs.ts";

export interface Attempt {
  readonly tally: Tally;
  readonly startMs: number;
  readonly endMs: number;
  /** The machine's processor pressure during the attempt. */
  readonly pressurePercent?: number | undefined;
  /** The file with the output. */
  readonly log: string;
}

export class Journal {
  readonly #directory: string;

  constructor(directory: string) {
    mkdirSync(directory, { recursive: true });
    this.#directory = directory;
  }

  /** Oldest first. An interrupted attempt counts only if one of its tests had failed. */
  attempts(job: Job): Attempt[] {
    return this.#logs(job).flatMap((log): Attempt[] => {
      if (existsSync(`${log}.json`)) return [JSON.parse(readFileSync(`${log}.json`, "utf8"))];
      const { mtimeMs } = statSync(log);
      return failuresIn(log).length > 0 ? [{ tally: oneFailure, startMs: mtimeMs, endMs: mtimeMs, log }] : [];
    });
  }

  /** If `work` rejects, the attempt counts as interrupted. */
  async record(job: Job, work: (write: (output: Buffer | string) => void) => Promise<Tally>): Promise<Attempt> {
    const log = this.#log(job, this.#logs(job).length);
    writeFileSync(log, "", { flag: "wx" });
    const startMs = Date.now();
    const pressure = watchPressure();
    const tally = await work((output) => appendFileSync(log, output));
    const attempt = { tally, startMs, endMs: Date.now(), pressurePercent: pressure(), log };
    writeFileSync(`${log}.new`, JSON.stringify(attempt), { flush: true });
    renameSync(`${log}.new`, `${log}.json`);
    return attempt;
  }

  #log({ part, path }: Job, index: number): string {
    return join(this.#directory, `${part.name}_${path.replaceAll("/", "_")}.${index + 1}.log`);
  }

  #logs(job: Job): string[] {
    const logs: string[] = [];
    while (existsSync(this.#log(job, logs.length))) logs.push(this.#log(job, logs.length));
    return logs;
  }
}

/** The name and the first line of each failure, as test/run/failure-reporter.ts has printed them. */
export function failuresIn(log: string): string[] {
  return readFileSync(log, "utf8").match(/^FAILED .*\n?.*/gm) ?? [];
}
