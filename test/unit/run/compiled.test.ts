/** The compiled code from which tests start programs. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { compiledPath } from "../../run/compiled/programs.ts";

const program = "services/cli/main.ts";

it("a process that a test starts runs compiled code instead of the source", async () => {
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [program, "--version"], {
    cwd: repositoryRoot,
    env: { ...process.env, NODE_DEBUG: "esm" },
    maxBuffer: 100_000_000,
  });
  expect(stdout).toMatch(/\d+\.\d+\.\d+/);
  const hasLoaded = (path: string): boolean => stderr.includes(pathToFileURL(join(repositoryRoot, path)).href);
  expect([hasLoaded(compiledPath(program)), hasLoaded("src/")]).toEqual([true, false]);
});
