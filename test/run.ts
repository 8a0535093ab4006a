/**
 * `npm test`, and with the argument `further`, `npm run test:further`. Runs the suites that this machine supports, and lists
 * what was skipped. No test gets a second attempt. With CI=true, a skipped test is a failure.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { repositoryRoot } from "./check/files.ts";
import { runFurther } from "./run/further.ts";
import { ifSupported, type Need, stage } from "./run/stages.ts";
import { runScript, runVitest } from "./run/suites.ts";
import { exitCode, lastLine, sum, type Tally } from "./run/tally.ts";

/** The limit catches a suite that hangs, also on a busy machine. */
const options = { limitMinutes: 60, isBrief: true };

function suite(project: string, ...needs: readonly Need[]): () => Promise<Tally> {
  return ifSupported(project, needs, () => runVitest([project], [], options));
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
  const containers = suite("containers-tour", "docker", "engine");
  const image = buildImage();
  return sum([
    units,
    await stage("a remap under live connections", suite("system-tour-traffic", "lab")),
    await stage("trackers, events, hosting, keepalived and containers", suite("system-tour", "lab"), () =>
      image.then(containers),
    ),
  ]);
}

function report(total: Tally): void {
  if (total.leftOut.length > 0)
    process.stdout.write(`\n== skipped\n${total.leftOut.map((line) => `  ${line}\n`).join("")}`);
  process.exitCode = exitCode(total, process.env["CI"] === "true");
  process.stdout.write(`\n${lastLine(total)}\n`);
}

const total = await (process.argv[2] === "further" ? runFurther(process.argv.slice(3)) : runFirst());
if (total !== undefined) report(total);
