/** The product's code that writes to a disk, for one simulated process. Only the files, LevelDB and the clock are replaced. */
import { constants } from "node:fs/promises";
import type { Clock } from "../../../../src/runtime/clock.ts";
import type * as DiskWatch from "../../../../src/runtime/disk-watch.ts";
import { type RetryOptions, retry } from "../../../../src/runtime/retry.ts";
import type * as FlowStore from "../../../../src/tracker/flow-store.ts";
import type * as Replica from "../../../../src/tracker/replica.ts";
import type { Disk } from "./disk.ts";
import { copierOf, type Replacements } from "./module-copies.ts";

export interface Process {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly code: typeof DiskWatch & typeof FlowStore & typeof Replica;
}

export type StartProcess = (disk: Disk, clock: Clock) => Process;

const paths = ["runtime/disk-watch.ts", "tracker/flow-store.ts", "tracker/replica.ts"];
let loading: Promise<((replacements: Replacements) => object)[]> | undefined;

export async function loadDiskCode(): Promise<StartProcess> {
  loading ??= Promise.all(paths.map(copierOf<object>));
  const loaded = await loading;
  return (disk, clock) => {
    const system = systemOf(disk, clock);
    return { disk, clock, code: Object.assign({}, ...loaded.map((copy) => copy(system))) };
  };
}

/** Each write takes the disk's time, and nothing is kept. So every directory and every database is empty. */
function systemOf(disk: Disk, clock: Clock): Replacements {
  const write = (): Promise<void> => disk.written();
  const file = { writeFile: write, sync: write, stat: async () => ({ dev: 1 }), [Symbol.asyncDispose]: write };
  class Level {
    readonly batch = write;
    async open(): Promise<void> {}
    async get(): Promise<void> {}
    async clear(): Promise<void> {}
  }
  const nothing = (): undefined => undefined;
  const list = (): string[] => [];
  return {
    "node:fs/promises": {
      ...{ constants, mkdir: write, rm: write, unlink: write, readFile: nothing, readdir: list },
      open: () => write().then(() => file),
      statfs: async () => ({ bavail: 10_000_000, bsize: 4_096 }),
    },
    // For version 0.7.0.
    "node:fs": { existsSync: nothing, mkdirSync: nothing, readFileSync: nothing, rmSync: nothing, readdirSync: list },
    level: { Level },
    "mounts.ts": { isFileSystemReadOnly: async () => false },
    "clock.ts": { systemClock: clock },
    "retry.ts": {
      retry: (op: () => Promise<unknown>, options: RetryOptions) => retry(op, { ...options, clock, random: () => 0.5 }),
    },
  };
}
