import { spawnSync } from "node:child_process";
import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { beforeEach, describe, expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { runPool } from "../../run/pool.ts";
import { nextJob } from "../../run/schedule.ts";
import { lastLine, type Tally } from "../../run/tally.ts";
import { revision } from "../../soak/revision.ts";
import { execute } from "../../soak/runner/execute.ts";
import { type Job, jobsOf } from "../../soak/runner/jobs.ts";
import { Journal } from "../../soak/runner/journal.ts";
import { lockSoak } from "../../soak/runner/lock.ts";
import { parts } from "../../soak/runner/parts.ts";
import { summaryOf } from "../../soak/runner/results.ts";

const jobOf = (name: string, path: string, lock?: string): Job => ({
  part: { name, about: "", paths: [], ...(lock && { lock }) },
  path,
});
const tallyOf = (passed: number, failed: number, ...leftOut: string[]): Tally => ({ passed, failed, leftOut });

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "baton-soak-test-"));
  return () => rmSync(directory, { recursive: true });
});

describe("the parts of the soak", () => {
  it.each([false, true])("have every test of test/soak, and those in folders named full: %s", (isFull) => {
    const paths = parts.flatMap((part) => jobsOf(part, isFull)).map(({ path }) => path);
    const left = globSync("test/soak/**/*.test.ts", { cwd: repositoryRoot }).filter((path) => !paths.includes(path));
    expect(left.sort()).toEqual(
      isFull ? [] : globSync("test/soak/*/full/**/*.test.ts", { cwd: repositoryRoot }).sort(),
    );
  });

  it("have every file that leaves cases out of CI", () => {
    const search = ["grep", "-lE", "^import .*(inSoak|hasVariants)", "test"];
    const users = spawnSync("git", search, { cwd: repositoryRoot, encoding: "utf8" }).stdout.trim().split("\n");
    const jobs = parts.filter(({ name }) => name === "variants").flatMap((part) => jobsOf(part, false));
    expect(jobs.map(({ path }) => path)).toEqual(users.sort());
  });

  it("have no pattern without a file", () => {
    const patterns = parts.flatMap(({ paths }) => paths);
    expect(patterns.filter((pattern) => globSync(pattern, { cwd: repositoryRoot }).length === 0)).toEqual([]);
  });
});

describe("the jobs of the soak", () => {
  it("run side by side, unless they share a lock or a file, or one is in a folder named alone", () => {
    const [alone, locked, plain] = [jobOf("a", "x/alone/1"), jobOf("a", "2", "qemu"), jobOf("a", "3")];
    expect(nextJob([alone, locked, plain], [])).toBe(locked);
    expect(nextJob([alone, jobOf("b", "4", "qemu"), plain], [locked])).toBe(plain);
    expect(nextJob([alone, jobOf("b", "3")], [plain])).toBeUndefined();
    expect(nextJob([alone], [])).toBe(alone);
    expect(nextJob([plain], [alone])).toBeUndefined();
  });

  it("leave to each one the processors that its part needs", () => {
    const heavy = (path: string, processors = 1): Job => ({ path, part: { ...jobOf("a", path).part, processors } });
    const plain = jobOf("a", "3");
    expect(nextJob([plain], [heavy("1"), heavy("2")], 2)).toBeUndefined();
    expect(nextJob([plain], [heavy("1"), jobOf("a", "4")], 2)).toBe(plain);
    expect(nextJob([plain], [heavy("1"), heavy("2", 0.6)], 2)).toBe(plain);
    expect(nextJob([plain], [heavy("1"), heavy("2", 0.6), jobOf("a", "4")], 2)).toBeUndefined();
  });

  it.each([1, 2])("run at most %i at a time", async (jobsMax) => {
    let [running, most] = [0, 0];
    const jobs = ["1", "2", "3", "4"].map((path) => jobOf("a", path));
    await runPool(jobs, { processors: 2, share: 1, jobs: 2, jobsMax }, async () => {
      most = Math.max(most, ++running);
      await setImmediate();
      running--;
    });
    expect([running, most]).toEqual([0, jobsMax]);
  });

  it.each([
    ['console.log("2 passed, 3 failed"); process.exitCode = 1', "2 passed, 3 failed"],
    ['process.kill(process.pid, "SIGKILL")', "0 passed, 1 failed"],
    ['console.log("1 passed, 0 failed"); process.exitCode = 1', "1 passed, 1 failed"],
    ['console.log("4 passed, 0 failed")', "4 passed, 0 failed"],
  ])("leave their output and result: %s", async (code, line) => {
    const job = jobOf("a", join(directory, "script.js"));
    writeFileSync(job.path, `console.error("a remark"); ${code}`);
    const { log } = await new Journal(directory).record(job, (write) => execute(job, false, write));
    expect(new Journal(directory).attempts(job).map(({ tally }) => lastLine(tally))).toEqual([line]);
    expect(readFileSync(log, "utf8")).toContain("a remark");
  });

  it.each([
    ["a test has passed\n", []],
    ["FAILED a test\nits reason\n", [{ tally: { failed: 1 } }]],
  ])("have a result after an interruption only if a test had failed: %j", (output, attempts) => {
    const job = jobOf("a", "1");
    void new Journal(directory).record(job, (write) => new Promise(() => write(output)));
    expect(new Journal(directory).attempts(job)).toMatchObject(attempts);
  });
});

describe("the runner of the soak", () => {
  const soak = (...words: string[]) =>
    spawnSync(process.execPath, ["test/soak.ts", "--results", directory, ...words], {
      cwd: repositoryRoot,
      env: { PATH: process.env["PATH"], HOME: process.env["HOME"] },
      encoding: "utf8",
    });

  it("counts the failures of earlier attempts, and the time of simultaneous ones once", () => {
    const attempt = (tally: Tally, startMs: number, endMs: number) => ({
      tally,
      startMs,
      endMs,
      pressurePercent: 42,
      log: "log",
    });
    const summary = summaryOf("commit abc", [
      {
        job: jobOf("chaos", "1"),
        attempts: [attempt(tallyOf(2, 1), 0, 3_723e3), attempt(tallyOf(3, 0), 5e6, 5_001e3)],
      },
      { job: jobOf("debian", "2"), attempts: [attempt(tallyOf(10, 0, "boots"), 1e3, 60e3)] },
    ]);
    expect(summary.split("\n")).toEqual([
      "failed  1:02:03  pressure  42 %  chaos       1: log",
      "passed  0:00:01  pressure  42 %  chaos       1",
      "passed  0:00:59  pressure  42 %  debian      2",
      "skipped: boots",
      "",
      "commit abc",
      "part           passed   failed  skipped     time",
      "chaos               3        1        0  1:02:04",
      "debian             10        0        1  0:00:59",
      "total              13        1        1  1:02:04",
      "",
      "13 passed, 1 failed",
    ]);
  });

  it("does not run a file again that has failed on this commit", async () => {
    const job = jobOf("figures", "test/soak/figures.ts");
    await new Journal(join(directory, revision())).record(job, async () => tallyOf(5, 1));
    const printed = new RegExp(`0 of 1 files to run.*\ncommit ${revision()}\n.*\n5 passed, 1 failed\n$`, "s");
    expect(soak("figures")).toMatchObject({ status: 1, stdout: expect.stringMatching(printed) });
  });

  it("refuses to start beside another soak", async () => {
    await using _lock = await lockSoak();
    expect(soak("figures")).toMatchObject({
      status: 2,
      stdout: "",
      stderr: expect.stringMatching(/another soak runs/),
    });
  });

  it("gives each file to one shard, also after some have a result", async () => {
    const journal = new Journal(join(directory, revision()));
    await journal.record(jobOf("figures", "test/soak/figures.ts"), async () => tallyOf(5, 0));
    await journal.record(jobOf("properties", "test/property"), async () => tallyOf(7, 0));
    const ends = ["1/2", "2/2"].map((shard) =>
      soak("figures", "properties", "--shard", shard).stdout.split("\n").at(-2),
    );
    expect(ends.sort()).toEqual(["5 passed, 0 failed", "7 passed, 0 failed"]);
  });

  it("lists its parts, and runs none if one name is unknown", () => {
    expect(soak("--list").stdout.match(/(?<=^ {2})\S+/gm)).toEqual(parts.map(({ name }) => name));
    expect(soak("figures", "kaos")).toMatchObject({
      status: 2,
      stdout: "",
      stderr: expect.stringMatching(/file kaos/),
    });
  });
});
