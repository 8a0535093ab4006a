/** The example for vitest, copied into a project that has only the npm package. */
import { join } from "node:path";
import { expect, it } from "vitest";
import { repositoryRoot } from "../check/files.ts";
import { PackedPackage } from "../support/packed-package.ts";
import { leftovers } from "./docker.ts";

it("the example suite with testcontainers passes", { timeout: 600_000 }, async () => {
  using installed = await PackedPackage.create();
  const vitest = join(repositoryRoot, "node_modules/vitest/vitest.mjs");
  const command = [vitest, "run", installed.copyExample("remap.spec.mjs")];
  const { code, stdout, stderr } = await installed.run(process.execPath, command, { NO_COLOR: "1" });
  expect(stdout, stdout + stderr).toContain("2 passed (2)");
  expect(code).toBe(0);
  expect(await leftovers()).toEqual([]);
});
