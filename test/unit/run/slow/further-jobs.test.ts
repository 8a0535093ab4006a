import { globSync } from "node:fs";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../../check/files.ts";
import { furtherJobs } from "../../../run/further-jobs.ts";

it("the further tests have one job for each system test outside the tour", () => {
  const files = globSync("test/system/**/*.test.ts", { cwd: repositoryRoot, exclude: ["test/system/tour/**"] });
  const paths = furtherJobs().map(({ path }) => path);
  expect(paths.sort()).toEqual(["test/containers/", "test/simulation/", ...files.sort()]);
});
