import { spawnSync } from "node:child_process";
import { globSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";

it("the systemd units pass `systemd-analyze verify`", () => {
  const files = globSync(join(repositoryRoot, "packaging/systemd/*.service"));
  expect(files).not.toEqual([]);
  const { stderr } = spawnSync("systemd-analyze", ["verify", ...files], { encoding: "utf8" });
  // The programs are missing where baton is not installed. Anything else is a fault.
  const faults = stderr.split("\n").filter((line) => line !== "" && !/Command \S+ is not executable/.test(line));
  expect(faults).toEqual([]);
});
