/** A control group with a limit on memory and no swap. The kernel kills a process that needs more. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { waitFor } from "../../../src/runtime/retry.ts";

const root = "/sys/fs/cgroup";
const isV2 = existsSync(join(root, "cgroup.controllers"));
const files = isV2
  ? { limit: "memory.max", swap: "memory.swap.max", peak: "memory.peak", events: "memory.events" }
  : {
      limit: "memory.limit_in_bytes",
      swap: "memory.swappiness",
      peak: "memory.max_usage_in_bytes",
      events: "memory.oom_control",
    };

export class MemoryGroup implements AsyncDisposable {
  readonly #directory: string;

  constructor(name: string, limitBytes: number) {
    if (isV2) writeFileSync(join(root, "cgroup.subtree_control"), "+memory");
    this.#directory = join(root, isV2 ? "" : "memory", `${name}-${process.pid}`);
    mkdirSync(this.#directory);
    writeFileSync(join(this.#directory, files.limit), String(limitBytes));
    if (existsSync(join(this.#directory, files.swap))) writeFileSync(join(this.#directory, files.swap), "0");
  }

  /** Runs a command in the group. `ip netns exec` replaces /sys, so the path leads through this process's mounts. */
  get wrapper(): readonly string[] {
    return ["sh", "-ec", `echo $$ >/proc/${process.pid}/root${this.#directory}/cgroup.procs; exec "$@"`, "sh"];
  }

  get peakBytes(): number {
    return Number(this.#read(files.peak));
  }

  get kills(): number {
    return Number(/^oom_kill (\d+)/m.exec(this.#read(files.events))?.[1]);
  }

  /** Its processes must have been killed. */
  async [Symbol.asyncDispose](): Promise<void> {
    const terms = { signal: new AbortController().signal, timeoutMs: 30_000, what: "the group's processes to end" };
    await waitFor(() => this.#read(isV2 ? "cgroup.threads" : "tasks") === "", terms);
    rmdirSync(this.#directory);
  }

  #read(file: string): string {
    return readFileSync(join(this.#directory, file), "utf8");
  }
}
