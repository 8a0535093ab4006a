/** A control group that gives the processes of one test host processors of their own, as a container engine does. */
import { existsSync, mkdirSync, realpathSync, rmdirSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { retry } from "../../../src/runtime/retry.ts";

const root = "/sys/fs/cgroup";
const isV2 = existsSync(join(root, "cgroup.controllers"));
const hierarchies = isV2 ? [root] : [join(root, "cpu"), join(root, "cpuacct")];
const periodUs = 20_000;

export class ProcessorGroup implements AsyncDisposable {
  readonly #directories: readonly string[];

  /** The group has a high weight, so that other tests don't look like a load on this host. */
  constructor(name: string) {
    if (isV2) writeFileSync(join(root, "cgroup.subtree_control"), "+cpu");
    this.#directories = hierarchies.map((hierarchy) => join(hierarchy, `${name}-${process.pid}`));
    for (const directory of this.#directories) mkdirSync(directory, { recursive: true });
    this.#set(isV2 ? { "cpu.weight": 2_000 } : { "cpu.shares": 20_480 });
  }

  limit(processors: number): void {
    const quotaUs = Math.round(processors * periodUs);
    this.#set(
      isV2 ? { "cpu.max": `${quotaUs} ${periodUs}` } : { "cpu.cfs_period_us": periodUs, "cpu.cfs_quota_us": quotaUs },
    );
  }

  /** Runs a command in the group. It mounts the hierarchies again, because `ip netns exec` replaces /sys. */
  get wrapper(): readonly string[] {
    const mountV1 = (path: string): string =>
      `mkdir ${path}; mount -t cgroup -o ${basename(realpathSync(path))} none ${path}`;
    const mounts = isV2
      ? [`mount -t cgroup2 none ${root}`]
      : [`mount -t tmpfs none ${root}`, ...hierarchies.map(mountV1)];
    const entries = this.#directories.map((directory) => `echo $$ >${directory}/cgroup.procs`);
    return ["sh", "-ec", [...mounts, ...entries, 'exec "$@"'].join("\n"), "sh"];
  }

  /** Its processes must have been killed. The kernel refuses the removal until they have ended. */
  async [Symbol.asyncDispose](): Promise<void> {
    const terms = {
      signal: AbortSignal.timeout(30_000),
      initialMs: 100,
      maxMs: 1_000,
      attempts: 100,
      onError: () => undefined,
    };
    for (const directory of this.#directories)
      if (existsSync(directory)) await retry(async () => rmdirSync(directory), terms);
  }

  #set(values: Readonly<Record<string, string | number>>): void {
    for (const [file, value] of Object.entries(values))
      writeFileSync(join(this.#directories[0] ?? "", file), String(value));
  }
}
