/** `npm run soak`: see "The soak" in CONTRIBUTING.md. The exit code is 1 if a test has failed, or if none has passed. */
import { hash } from "node:crypto";
import { availableParallelism, constants } from "node:os";
import { join } from "node:path";
import { Command } from "commander";
import { exitCode } from "./run/tally.ts";
import { revision } from "./soak/revision.ts";
import { execute } from "./soak/runner/execute.ts";
import { type Job, jobsOf, jobsPerProcessor } from "./soak/runner/jobs.ts";
import { failuresIn, Journal } from "./soak/runner/journal.ts";
import { parts } from "./soak/runner/parts.ts";
import { runPool } from "./soak/runner/pool.ts";
import { lineOf, summaryOf, tallyOfAll } from "./soak/runner/results.ts";

interface Options {
  readonly full: boolean;
  readonly again: boolean;
  readonly list: boolean;
  readonly jobs: number;
  readonly results: string;
}

const wrongUsage = 2;
/** Variables that change what the tests do. A run with one of them has results of its own. */
const settings = /^(?:CHAOS_\w+|DEB|DEBIAN_VERSION|PACKAGES|BATON_(?:NATS_SERVER|SIMULATION_SEEDS|DRAIN_SECONDS))$/;

const command: Command = new Command("npm run soak --")
  .argument("[names...]", "parts, or paths of files")
  .option("--full", "run the large counts, all variants and every kernel", false)
  .option("--again", "also run files that have a result; their failures still count", false)
  .option("--jobs <n>", "run at most so many files at once", Number, jobsPerProcessor * availableParallelism())
  .option("--results <directory>", "where the results of all commits are", "/var/tmp/baton-soak")
  .option("--list", "print the parts", false)
  .exitOverride((error) => process.exit(error.exitCode === 0 ? 0 : wrongUsage));

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}

function chosenJobs(names: readonly string[], isFull: boolean): Job[] {
  const all = parts
    .filter(({ name, isOptional }) => !isOptional || isFull || names.includes(name))
    .flatMap((part) => jobsOf(part, isFull));
  const isNamed = ({ part, path }: Job, name: string): boolean => name === part.name || name === path;
  const unknown = names.filter((name) => !all.some((job) => isNamed(job, name)));
  if (unknown.length > 0) command.error(`this soak has no part or file ${unknown.join(", ")}; --list prints the parts`);
  return all.filter((job) => names.length === 0 || names.some((name) => isNamed(job, name)));
}

async function soak(jobs: readonly Job[], options: Options): Promise<number> {
  const tested = revision();
  const variables = Object.entries(process.env).filter(([name, value]) => value && settings.test(name));
  const extent = [...(options.full ? ["--full"] : []), ...variables.map((pair) => pair.join("=")).sort()].join(" ");
  const title = `commit ${tested} ${extent}`.trim();
  const directory = join(options.results, extent === "" ? tested : `${tested}-${hash("sha256", extent).slice(0, 8)}`);
  const journal = new Journal(directory);
  const due = jobs.filter((job) => options.again || journal.attempts(job).length === 0);
  say(`${title}: ${due.length} of ${jobs.length} files to run. Their output and results are in ${directory}`);
  await runPool(due, options.jobs, async (job) => {
    const attempt = await journal.record(job, async (write) => {
      const tally = await execute(job, options.full, write);
      if (revision() !== tested) throw new Error(`the checkout has changed during the soak of ${tested}`);
      return tally;
    });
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
else process.exitCode = await soak(chosenJobs(command.args, options.full), options);
