/** The examples for testcontainers, run as their README says in a project that has only the npm package. */
import { mkdirSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { type Outcome, PackedPackage } from "../support/packed-package.ts";
import { exampleCommands } from "../walkthrough/quotes.ts";
import { docker, leftovers, loadDownloads } from "./docker.ts";

let installed: PackedPackage;

beforeAll(async () => {
  [installed] = await Promise.all([PackedPackage.create(["testcontainers", "vitest"]), loadDownloads()]);
  await installed.copyExamples();
  const programs = join(installed.directory, "node_modules/.bin");
  mkdirSync(programs, { recursive: true });
  symlinkSync("../vitest/vitest.mjs", join(programs, "vitest"));
}, 600_000);
afterAll(() => installed?.[Symbol.dispose]());

function type(part: string): Promise<Outcome> {
  const env = { NO_COLOR: "1", PATH: `${dirname(process.execPath)}:${process.env["PATH"]}` };
  return installed.run("sh", ["-ec", exampleCommands("testcontainers", part)], env);
}

it("the example suite builds the image from the package, and passes", { timeout: 600_000 }, async () => {
  const { code, stdout, stderr } = await type("vitest run");
  expect(stdout, stdout + stderr).toContain("3 passed (3)");
  expect(await docker("images", "--quiet", "localhost/baton")).not.toBe("");
  expect(code).toBe(0);
  expect(await leftovers()).toEqual([]);
});

it("the example without a test framework moves an address, and builds no second image", async () => {
  expect(await type("first-remap.ts")).toEqual({ code: 0, stdout: "{ first: 'vm-a', new: 'vm-b' }\n", stderr: "" });
  expect(await leftovers()).toEqual([]);
});
