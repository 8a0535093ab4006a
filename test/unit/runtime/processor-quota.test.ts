import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { processorQuota } from "../../../src/runtime/processor-quota.ts";
import { temporaryDirectory } from "../../support/tracker.ts";

const v2 = (group: string, max: string) => ({
  [`${group}/cpu.max`]: `${max} 100000\n`,
  [`${group}/cpu.stat`]: "usage_usec 7000\nuser_usec 1\n",
});
const v1 = (quota: string) => ({
  "cpu/cpu.cfs_quota_us": `${quota}\n`,
  "cpu/cpu.cfs_period_us": "100000\n",
  "cpuacct/cpuacct.usage": "7000000\n",
});
const inV1 = "5:cpuset:/\n4:cpu,cpuacct:/docker/1\n0::/\n";

test.each([
  ["the smallest of the ancestors", { own: "0::/a/b\n", ...v2("a", "50000"), ...v2("a/b", "200000") }, "/a"],
  ["that of a container with cgroup v1", { own: inV1, ...v1("50000") }, "/"],
  ["absent without a limit in v2", { own: "0::/a\n", ...v2("a", "max") }, undefined],
  ["absent without a limit in v1", { own: inV1, ...v1("-1") }, undefined],
  ["absent without control groups", {}, undefined],
])("the processor quota is %s", async (_what, files: Record<string, string>, group) => {
  await using directory = await temporaryDirectory();
  for (const [file, text] of Object.entries(files)) {
    mkdirSync(dirname(join(directory.path, file)), { recursive: true });
    writeFileSync(join(directory.path, file), text);
  }
  expect(processorQuota(directory.path, join(directory.path, "own"))).toEqual(
    group && { group, processors: 0.5, busyMs: 7 },
  );
});
