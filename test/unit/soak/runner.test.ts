import { spawnSync } from "node:child_process";
import { globSync, writeFileSync } from "node:fs";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, vi } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { execute } from "../../soak/runner/execute.ts";
import { type Part, parts } from "../../soak/runner/parts.ts";
import { runParts, summaryOf } from "../../soak/runner/results.ts";

describe("the parts of the soak", () => {
  const folders = parts.flatMap(({ work }) => (work.kind === "projects" ? work.folders : []));
  const testsIn = (folder: string): string[] => globSync(`${folder}**/*.test.ts`, { cwd: repositoryRoot });

  it("have every test of test/soak in one of their folders", () => {
    expect(folders.flatMap(testsIn)).toEqual(expect.arrayContaining(testsIn("test/soak/")));
  });

  it("name only folders that have tests", () => {
    expect(folders.filter((folder) => testsIn(folder).length === 0)).toEqual([]);
  });
});

describe("the runner of the soak", () => {
  it("goes on after a part that fails, crashes or can't start", async () => {
    using _silence = vi.spyOn(process.stdout, "write").mockReturnValue(true);
    await using directory = await mkdtempDisposable(join(tmpdir(), "baton-soak-test-"));
    const scripts = {
      fails: 'console.log("2 passed, 3 failed"); process.exitCode = 1',
      crashes: 'process.kill(process.pid, "SIGKILL")',
      exits: 'console.log("1 passed, 0 failed"); process.exitCode = 1',
      throws: "",
      passes: 'console.log("4 passed, 0 failed")',
    };
    const some = Object.entries(scripts).map(([name, code]): Part => {
      const path = join(directory.path, `${name}.js`);
      writeFileSync(path, code);
      return { name, about: "", work: { kind: "script", path } };
    });
    const start = (part: Part) => (part.name === "throws" ? Promise.reject(new Error("no")) : execute(part));
    const results = await runParts(some, start, () => undefined);
    expect(results.map(({ name, tally }) => `${name} ${tally.passed} ${tally.failed}`)).toEqual([
      "fails 2 3",
      "crashes 0 1",
      "exits 1 1",
      "throws 0 1",
      "passes 4 0",
    ]);
  });

  it("ends with one table", () => {
    const summary = summaryOf([
      { name: "chaos", tally: { passed: 2, failed: 1, leftOut: [] }, durationMs: 3_723_000 },
      { name: "debian", tally: { passed: 10, failed: 0, leftOut: ["boots"] }, durationMs: 59_000 },
    ]);
    expect(summary.split("\n")).toEqual([
      "skipped: boots",
      "",
      "part           passed   failed  skipped     time",
      "chaos               2        1        0  1:02:03",
      "debian             10        0        1  0:00:59",
      "total              12        1        1  1:03:02",
      "",
      "12 passed, 1 failed",
    ]);
  });

  it("lists its parts, and runs none if one name is unknown", () => {
    const soak = (...words: string[]) =>
      spawnSync(process.execPath, ["test/soak.ts", ...words], { cwd: repositoryRoot, encoding: "utf8" });
    expect(soak("--list").stdout.match(/(?<=^ {2})\S+/gm)).toEqual(parts.map(({ name }) => name));
    expect(soak("figures", "kaos")).toMatchObject({
      status: 2,
      stdout: "",
      stderr: expect.stringMatching(/no part kaos/),
    });
  });
});
