/** `npm run soak`: see "The soak" in test/README.md. The exit code is 1 if a test has failed, or if none has passed. */
import { hash } from "node:crypto";
import { availableParallelism, constants } from "node:os";
import { join } from "node:path";
import type { Command } from "commander";
import { Meter } from "./run/demand/meter.ts";
import { saveMeasurement, withDemands } from "./run/demand/records.ts";
import { type RunnerOptions, runnerCommand } from "./run/options.ts";
import { runPool } from "./run/pool.ts";
import { jobsOfShard, jobsPerProcessor } from "./run/schedule.ts";
import { exitCode } from "./run/tally.ts";
import { revision } from "./soak/revision.ts";
import { execute } from "./soak/runner/execute.ts";
import { type Job, jobsOf } from "./soak/runner/jobs.ts";
import { failuresIn, Journal } from "./soak/runner/journal.ts";
import { lockSoak } from "./soak/runner/lock.ts";
import { parts } from "./soak/runner/parts.ts";
import { lineOf, summaryOf, tallyOfAll } from "./soak/runner/results.ts";

interface Options extends RunnerOptions {
  readonly full: boolean;
  readonly again: boolean;
  readonly list: boolean;
  readonly jobs: number;
  readonly results: string;
}

/** Variables that change what the tests do. A run with one of them has results of its own. */
const settings =
  /^(?:CHAOS_\w+|DEB|DEBIAN_VERSION|PACKAGES|POWER_CUTS|BATON_(?:NATS_SERVER|SIMULATION_SEEDS|DRAIN_SECONDS))$/;

const command: Command = runnerCommand("npm run soak --")
  .argument("[names...]", "parts, or paths of files")
  .option("--full", "run the large counts, all variants and every kernel", false)
  .option("--again", "also run files that have a result; their failures still count", false)
  .option("--jobs <n>", "run at most so many files at once", Number, jobsPerProcessor * availableParallelism())
  .option("--results <directory>", "where the results of all commits are", "/var/tmp/baton-soak")
  .option("--list", "print the parts", false);

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}

function chosenJobs(names: readonly string[], { full: isFull, shard }: Options): Job[] {
  const all = parts
    .filter(({ name, isOptional }) => !isOptional || isFull || names.includes(name))
    .flatMap((part) => jobsOf(part, isFull));
  const isNamed = ({ part, path }: Job, name: string): boolean => name === part.name || name === path;
  const unknown = names.filter((name) => !all.some((job) => isNamed(job, name)));
  if (unknown.length > 0) command.error(`this soak has no part or file ${unknown.join(", ")}; --list prints the parts`);
  const named = all.filter((job) => names.length === 0 || names.some((name) => isNamed(job, name)));
  const jobs = jobsOfShard(withDemands(named), shard);
  if (jobs.length === 0) command.error("this shard is empty: there are more shards than files");
  return jobs;
}

async function soak(jobs: readonly Job[], options: Options): Promise<number> {
  const tested = revision();
  const variables = Object.entries(process.env).filter(([name, value]) => value && settings.test(name));
  const extent = [...(options.full ? ["--full"] : []), ...variables.map((pair) => pair.join("=")).sort()].join(" ");
  const title = `commit ${tested} ${extent}`.trim();
  const directory = join(options.results, extent === "" ? tested : `${tested}-${hash("sha256", extent).slice(0, 8)}`);
  const journal = new Journal(directory);
  const due = jobs.filter((job) => options.again || journal.attempts(job).length === 0);
  await using lock = due.length > 0 ? await lockSoak() : undefined;
  if (due.length > 0 && lock === undefined)
    command.error("another soak runs on this machine, and two would starve each other; wait for it, or end it");
  say(`${title}: ${due.length} of ${jobs.length} files to run. Their output and results are in ${directory}`);
  const processors = availableParallelism();
  await runPool(due, { processors, share: options.share, jobs: processors, jobsMax: options.jobs }, async (job) => {
    using meter = new Meter();
    const attempt = await journal.record(job, async (write) => {
      const tally = await execute(job, options.full, write, meter.environment);
      if (revision() !== tested) throw new Error(`the checkout has changed during the soak of ${tested}`);
      return tally;
    });
    const { passed, failed } = attempt.tally;
    if (extent === "" && passed + failed > 0) saveMeasurement(job, meter.read(), failed === 0);
    say([lineOf(job, attempt), ...failuresIn(attempt.log)].join("\n"));
  });
  const results = jobs.map((job) => ({ job, attempts: journal.attempts(job) }));
  say(`\n${summaryOf(title, results)}`);
  return exitCode(tallyOfAll(results), false);
}

// Only an exit ends the running jobs.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
  process.once(signal, () => process.exit(128 + constants.signals[signal]));

const options = command.parse().opts<Options>();
if (!Number.isInteger(options.jobs) || options.jobs < 1) command.error("--jobs needs a whole number above 0");
if (options.list) for (const { name, about } of parts) say(`  ${name.padEnd(12)} ${about}`);
else process.exitCode = await soak(chosenJobs(command.args, options), options);
