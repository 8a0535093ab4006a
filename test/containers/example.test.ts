/** The example for vitest, copied into a project that has only the npm package. */
import { join } from "node:path";
import { expect, it } from "vitest";
import { repositoryRoot } from "../check/files.ts";
import { PackedPackage } from "../support/packed-package.ts";
import { docker, leftovers, loadDownloads } from "./docker.ts";

it("the example suite builds the image from the package, and passes", { timeout: 600_000 }, async () => {
  const [packed] = await Promise.all([PackedPackage.create(["testcontainers", "vitest"]), loadDownloads()]);
  using installed = packed;
  const vitest = join(repositoryRoot, "node_modules/vitest/vitest.mjs");
  const command = [vitest, "run", installed.copyExample("remap.spec.mjs")];
  const { code, stdout, stderr } = await installed.run(process.execPath, command, { NO_COLOR: "1" });
  expect(stdout, stdout + stderr).toContain("3 passed (3)");
  expect(await docker("images", "--quiet", "localhost/baton")).not.toBe("");
  expect(code).toBe(0);
  expect(await leftovers()).toEqual([]);
});
