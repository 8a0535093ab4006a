/**
 * `npm test`: runs every suite that this machine supports, one after another, and lists what was skipped. Each suite
 * has a time limit. With CI=true, a skipped test is a failure.
 */
import { spawn, spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { repositoryRoot } from "./check/files.ts";
import {
  exitCode,
  failedFiles,
  lastLine,
  readLastLine,
  sum,
  type Tally,
  tallyOf,
  type VitestReport,
} from "./run/tally.ts";

const minuteMs = 60_000;
const checkTimeoutMs = 10 * minuteMs;
const unitTimeoutMs = 20 * minuteMs;
const systemTimeoutMs = 50 * minuteMs;
const containersTimeoutMs = 15 * minuteMs;
const engine = join(repositoryRoot, "test/containers/engine");
/** Projects in vitest.config.ts: the first runs one file at a time, the second two. */
const system = "system*";
/** Files are run again only if at most this many failed. A busy machine does not explain more failures. */
const secondTriesMax = 4;

/** As in bin/baton. The tests start hundreds of processes, which then compile shared code only once. */
const compileCache = process.env["NODE_COMPILE_CACHE"] ?? join(repositoryRoot, "node_modules/.cache/baton");

/** Time between SIGTERM and SIGKILL for a suite that takes too long. */
const killGraceMs = 10_000;

const oneFailure: Tally = { passed: 0, failed: 1, leftOut: [] };

async function runCheck(): Promise<Tally> {
  heading("checks");
  const { output } = await run(["test/check.ts"], checkTimeoutMs);
  return readLastLine(output) ?? oneFailure;
}

async function runVitest(project: string, timeoutMs: number): Promise<Tally> {
  heading(`${project.replace("*", "")} tests`);
  const { report, code } = await vitest(project, [], timeoutMs);
  if (report === undefined) return oneFailure;
  const again = failedFiles(report);
  if (again.length > 0 && again.length <= secondTriesMax) return await secondTry(project, report, again, timeoutMs);
  const tally = tallyOf(report);
  return code !== 0 && tally.failed === 0 ? sum([tally, oneFailure]) : tally;
}

/**
 * Runs the files with failed tests once more on their own. Many tests wait for processes or measure milliseconds, and the
 * machine may have other work. A file that fails again has failed; a file that passes is listed.
 */
async function secondTry(
  project: string,
  first: VitestReport,
  files: readonly string[],
  timeoutMs: number,
): Promise<Tally> {
  heading(`second attempt: ${files.map((file) => basename(file)).join(", ")}`);
  const { report, code } = await vitest(project, files, timeoutMs);
  if (report === undefined) return sum([tallyOf(first), oneFailure]);
  const others = { ...first, testResults: first.testResults.filter(({ name }) => !files.includes(name)) };
  const tally = sum([tallyOf(others), tallyOf(report)]);
  if (code !== 0 && tally.failed === 0) return sum([tally, oneFailure]);
  if (code === 0)
    process.stdout.write(`passed only at the second attempt: ${files.map((file) => basename(file)).join(", ")}\n`);
  return tally;
}

async function vitest(
  project: string,
  files: readonly string[],
  timeoutMs: number,
): Promise<{ report: VitestReport | undefined; code: number }> {
  const directory = mkdtempSync(join(tmpdir(), "baton-test-"));
  const path = join(directory, "report.json");
  try {
    const reporters = ["--reporter=default", "--reporter=json", `--outputFile.json=${path}`];
    const program = join(repositoryRoot, "node_modules/vitest/vitest.mjs");
    const prefix = project === "containers" ? ["sh", join(engine, "run")] : [];
    const { code } = await run([program, "run", "--project", project, ...reporters, ...files], timeoutMs, prefix);
    const report = existsSync(path) ? (JSON.parse(readFileSync(path, "utf8")) as VitestReport) : undefined;
    return { report, code };
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Reasons why the system tests can't run here. Empty if they can. */
function systemObstacles(): readonly string[] {
  const { status, stderr } = spawnSync("sh", [join(repositoryRoot, "bin/setup"), "check"], { encoding: "utf8" });
  if (status === 0) return [];
  return stderr
    .replaceAll(/\n\s+because/g, ", because")
    .split("\n")
    .filter((line) => line !== "");
}

async function runSystem(): Promise<Tally> {
  const obstacles = systemObstacles();
  if (obstacles.length === 0) return await runVitest(system, systemTimeoutMs);
  return { passed: 0, failed: 0, leftOut: obstacles.map((why) => `all system tests: ${why}`) };
}

async function runContainers(): Promise<Tally> {
  const { status, stdout } = spawnSync("sh", [join(engine, "check")], { encoding: "utf8" });
  if (status === 0) return await runVitest("containers", containersTimeoutMs);
  const reasons = stdout.trim().split("\n");
  return { passed: 0, failed: 0, leftOut: reasons.map((why) => `all container tests: ${why}`) };
}

/** Runs a script with this version of Node, through the command `prefix`. Prints its output and returns it. */
async function run(
  args: readonly string[],
  timeoutMs: number,
  prefix: readonly string[] = [],
): Promise<{ code: number; output: string }> {
  const [program = "", ...rest] = [...prefix, process.execPath, ...args];
  const child = spawn(program, rest, {
    cwd: repositoryRoot,
    stdio: ["ignore", "pipe", "inherit"],
    env: { ...process.env, NODE_COMPILE_CACHE: compileCache, ...(process.stdout.isTTY && { FORCE_COLOR: "1" }) },
  });
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    output += text;
    process.stdout.write(text);
  });
  const end = setTimeout(() => {
    process.stdout.write(`${args[0]} took longer than ${timeoutMs / minuteMs} minutes\n`);
    child.kill("SIGTERM");
    setTimeout(() => child.kill("SIGKILL"), killGraceMs).unref();
  }, timeoutMs);
  const { promise, resolve, reject } = Promise.withResolvers<number>();
  child.on("error", reject);
  child.on("close", (code) => resolve(code ?? 1));
  try {
    return { code: await promise, output };
  } finally {
    clearTimeout(end);
  }
}

function heading(text: string): void {
  process.stdout.write(`\n== ${text}\n`);
}

const total = sum([await runCheck(), await runVitest("unit", unitTimeoutMs), await runSystem(), await runContainers()]);
if (total.leftOut.length > 0) {
  heading("skipped");
  for (const line of total.leftOut) process.stdout.write(`  ${line}\n`);
}
process.exitCode = exitCode(total, process.env["CI"] === "true");
process.stdout.write(`\n${lastLine(total)}\n`);
