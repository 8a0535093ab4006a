/**
 * `npm test`: runs every suite that this machine supports, and lists what was skipped. No test gets a second attempt. With
 * CI=true, a skipped test is a failure.
 */
import { spawnSync } from "node:child_process";
import { repositoryRoot } from "./check/files.ts";
import { runScript, runVitest } from "./run/suites.ts";
import { exitCode, lastLine, sum, type Tally } from "./run/tally.ts";

/** Catches a suite that hangs, also on a busy machine. */
const limit = { limitMinutes: 35 };

/** `check`: a script that fails, and prints the reasons, if the tests can't run here. */
async function runIfSupported(projects: readonly string[], check: readonly string[]): Promise<Tally> {
  const { status, stdout, stderr } = spawnSync("sh", check, { cwd: repositoryRoot, encoding: "utf8" });
  if (status === 0) return await runVitest(projects, [], limit);
  const reasons = `${stdout}${stderr}`.replaceAll(/\n\s+because/g, ", because").trim();
  return { passed: 0, failed: 0, leftOut: reasons.split("\n").map((why) => `all tests of "${projects[0]}": ${why}`) };
}

async function stage(title: string, suites: readonly (() => Promise<Tally>)[]): Promise<Tally> {
  process.stdout.write(`\n== ${title}\n`);
  return sum(await Promise.all(suites.map((suite) => suite())));
}

const total = sum([
  await stage("checks", [() => runScript("test/check.ts", limit)]),
  // The unit tests use the processors while the containers wait.
  await stage("unit tests and container tests", [
    () => runVitest(["unit"], [], limit),
    () => runIfSupported(["containers"], ["test/containers/engine/check"]),
  ]),
  await stage("system tests", [() => runIfSupported(["system", "system-traffic"], ["bin/setup", "check"])]),
]);
if (total.leftOut.length > 0)
  process.stdout.write(`\n== skipped\n${total.leftOut.map((line) => `  ${line}\n`).join("")}`);
process.exitCode = exitCode(total, process.env["CI"] === "true");
process.stdout.write(`\n${lastLine(total)}\n`);
