/**
 * `npm test`, and with the argument `further`, `npm run test:further`. Runs the suites that this machine supports, and lists
 * what was skipped. No test gets a second attempt. With CI=true, a skipped test is a failure.
 */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { repositoryRoot } from "./check/files.ts";
import { runScript, runVitest } from "./run/suites.ts";
import { exitCode, lastLine, sum, type Tally } from "./run/tally.ts";
import { printTime } from "./run/times.ts";

/** Catches a suite that hangs, also on a busy machine. */
const limit = { limitMinutes: 60 };
const checkSystem = ["bin/setup", "check"];
const checkContainers = ["test/containers/engine/check"];

/** `check`: a script that fails, and prints the reasons, if the tests can't run here. */
async function runIfSupported(project: string, check: readonly string[]): Promise<Tally> {
  const { status, stdout, stderr } = spawnSync("sh", check, { cwd: repositoryRoot, encoding: "utf8" });
  if (status === 0) return await runVitest([project], [], limit);
  const reasons = `${stdout}${stderr}`.replaceAll(/\n\s+because/g, ", because").trim();
  return { passed: 0, failed: 0, leftOut: reasons.split("\n").map((why) => `all tests of "${project}": ${why}`) };
}

/** Runs suites at the same time: one that mostly waits, and one that uses the processors meanwhile. */
async function stage(title: string, ...suites: readonly (() => Promise<Tally>)[]): Promise<Tally> {
  process.stdout.write(`\n== ${title}\n`);
  const startMs = performance.now();
  const tallies = await Promise.all(suites.map((suite) => suite()));
  printTime("stage", title, performance.now() - startMs);
  return sum(tallies);
}

/** Nothing here waits for real time, so a lab that takes the processors changes no result. */
async function runComputations(): Promise<Tally> {
  const checks = await runScript("test/check.ts", limit);
  return sum([checks, await runVitest(["unit"], ["test/simulation/", "test/property/"], limit)]);
}

/** Only fills the cache. The container tests build what is missing, and report a failure. */
async function buildImage(): Promise<Tally> {
  // With its usual weight, the engine would take the processors from the labs.
  const env = { ...process.env, ENGINE_WEIGHT: "1" };
  const options = { cwd: repositoryRoot, env, stdio: "ignore", timeout: limit.limitMinutes * 60_000 } as const;
  await once(spawn("sh", ["test/containers/engine/run"], options), "exit");
  return sum([]);
}

async function runBasic(): Promise<Tally> {
  return sum([
    await stage("checks, simulations and system tests with traffic", runComputations, () =>
      runIfSupported("system-traffic", checkSystem),
    ),
    await stage(
      "other system tests and the containers' image",
      () => runIfSupported("system", checkSystem),
      buildImage,
    ),
    await stage(
      "unit tests and container tests",
      () => runVitest(["unit"], ["test/unit/"], limit),
      () => runIfSupported("containers", checkContainers),
    ),
  ]);
}

async function runFurther(): Promise<Tally> {
  return sum([
    await stage("further system tests with traffic", () => runIfSupported("system-further-traffic", checkSystem)),
    await stage("further system tests", () => runIfSupported("system-further", checkSystem)),
  ]);
}

const total = await (process.argv[2] === "further" ? runFurther() : runBasic());
if (total.leftOut.length > 0)
  process.stdout.write(`\n== skipped\n${total.leftOut.map((line) => `  ${line}\n`).join("")}`);
process.exitCode = exitCode(total, process.env["CI"] === "true");
process.stdout.write(`\n${lastLine(total)}\n`);
