/** The processor quota of this process's control group, such as the limit of a container. Reads cgroup v1 and v2. */
import { dirname, join } from "node:path";
import { readKernelText } from "./kernel-text.ts";

export interface ProcessorQuota {
  readonly group: string;
  readonly processors: number;
  /** Processor time of all processes in the group since its creation. */
  readonly busyMs: number;
}

const usPerMs = 1_000;
const nsPerMs = 1_000_000;

/** The smallest quota of the own group and its ancestors. Undefined if there is none, or if it can't be read. */
export function processorQuota(root = "/sys/fs/cgroup", groupsFile = "/proc/self/cgroup"): ProcessorQuota | undefined {
  const { path, version } = processorGroup(groupsFile);
  return withAncestors(path)
    .map((group) => (version === 2 ? readV2(root, group) : readV1(root, group)))
    .filter(({ processors, busyMs }) => processors > 0 && busyMs > 0)
    .sort((a, b) => a.processors - b.processors)[0];
}

/** The control group that limits a process's processor time. `groupsFile` is the process's file `cgroup` in /proc. */
export function processorGroup(groupsFile: string): { readonly path: string; readonly version: 1 | 2 } {
  const groups = readKernelText(groupsFile);
  const v1 = /^\d+:(?:[^:\n]*,)?cpu(?:,[^:\n]*)?:(\/.*)$/m.exec(groups)?.[1];
  return v1 === undefined ? { path: /^0::(\/.*)$/m.exec(groups)?.[1] ?? "/", version: 2 } : { path: v1, version: 1 };
}

export function isWithinGroup(path: string, group: string): boolean {
  return withAncestors(path).includes(group);
}

/** A container may see its own group at the root, whatever its path is. */
function withAncestors(group: string): string[] {
  return group === "/" ? [group] : [group, ...withAncestors(dirname(group))];
}

function readV2(root: string, group: string): ProcessorQuota {
  const [quotaUs, periodUs] = readKernelText(join(root, group, "cpu.max")).split(" ");
  const busyUs = /^usage_usec (\d+)$/m.exec(readKernelText(join(root, group, "cpu.stat")))?.[1];
  return { group, processors: Number(quotaUs) / Number(periodUs), busyMs: Number(busyUs) / usPerMs };
}

function readV1(root: string, group: string): ProcessorQuota {
  const read = (controller: string, name: string): number =>
    Number(readKernelText(join(root, controller, group, `${controller}.${name}`)));
  const processors = read("cpu", "cfs_quota_us") / read("cpu", "cfs_period_us");
  return { group, processors, busyMs: read("cpuacct", "usage") / nsPerMs };
}
