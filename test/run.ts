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

/** The limit catches a suite that hangs, also on a busy machine. */
const options = { limitMinutes: 60, isBrief: true };

/** Scripts that fail, and print the reasons, if tests can't run here. Those that set up install what is missing first. */
const needs = {
  lab: ["bin/setup", "lab"],
  docker: ["bin/setup", "containers"],
  system: ["bin/setup", "check"],
  engine: ["test/containers/engine/check"],
} as const;

/** Returns a function that runs the project, or lists it as skipped. */
function suite(project: string, ...scripts: readonly (readonly string[])[]): () => Promise<Tally> {
  for (const script of scripts) {
    const { status, stdout, stderr } = spawnSync("sh", script, { cwd: repositoryRoot, encoding: "utf8" });
    if (status === 0) {
      process.stdout.write(stdout);
      continue;
    }
    const reasons = `${stdout}${stderr}`.replaceAll(/\n\s+because/g, ", because").trim();
    const leftOut = reasons.split("\n").map((why) => `all tests of "${project}": ${why}`);
    return async () => ({ passed: 0, failed: 0, leftOut });
  }
  return () => runVitest([project], [], options);
}

/** Runs suites at the same time: one that mostly waits, and one that uses the processors meanwhile. */
async function stage(title: string, ...suites: readonly (() => Promise<Tally>)[]): Promise<Tally> {
  process.stdout.write(`\n== ${title}\n`);
  const startMs = performance.now();
  const tallies = await Promise.all(suites.map((suite) => suite()));
  printTime("stage", title, performance.now() - startMs);
  return sum(tallies);
}

/** Only fills the cache. The container tests build what is missing, and report a failure. */
async function buildImage(): Promise<void> {
  // With its usual weight, the engine would take the processors from the labs.
  const env = { ...process.env, ENGINE_WEIGHT: "1" };
  const timeout = options.limitMinutes * 60_000;
  await once(
    spawn("sh", ["test/containers/engine/run"], { cwd: repositoryRoot, env, stdio: "ignore", timeout }),
    "exit",
  );
}

/** The first stage needs only npm's packages, so a broken unit test shows before any Debian package is installed. */
async function runFirst(): Promise<Tally> {
  const units = await stage(
    "checks and unit tests",
    () => runScript("test/check.ts", { ...options, isYielding: true }),
    () => runVitest(["unit"], ["test/unit/", "test/property/"], options),
  );
  process.stdout.write("\n== set-up of the lab and of Docker\n");
  const containers = suite("containers-tour", needs.docker, needs.engine);
  const image = buildImage();
  return sum([
    units,
    await stage("a remap under live connections", suite("system-tour-traffic", needs.lab)),
    await stage("trackers, events, hosting, keepalived and containers", suite("system-tour", needs.lab), () =>
      image.then(containers),
    ),
  ]);
}

async function runFurther(): Promise<Tally> {
  // No simulation waits for real time, so a lab that takes the processors changes no result.
  const simulations = (): Promise<Tally> => runVitest(["unit"], ["test/simulation/"], options);
  return sum([
    await stage("simulations and basic system tests with traffic", simulations, suite("system-traffic", needs.system)),
    await stage("basic system tests", suite("system", needs.system)),
    await stage("container tests", suite("containers", needs.engine)),
    await stage("further system tests with traffic", suite("system-further-traffic", needs.system)),
    await stage(
      "further system tests",
      suite("system-further", needs.system),
      suite("system-further-waiting", needs.system),
    ),
  ]);
}

const total = await (process.argv[2] === "further" ? runFurther() : runFirst());
if (total.leftOut.length > 0)
  process.stdout.write(`\n== skipped\n${total.leftOut.map((line) => `  ${line}\n`).join("")}`);
process.exitCode = exitCode(total, process.env["CI"] === "true");
process.stdout.write(`\n${lastLine(total)}\n`);
