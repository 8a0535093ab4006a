/** `npm run test:further`: see "How files share the processors" in test/README.md. */
import { availableParallelism } from "node:os";
import { Meter } from "./demand/meter.ts";
import { percentText, watchPressure } from "./demand/pressure.ts";
import { saveMeasurement } from "./demand/records.ts";
import { furtherJobs, type Pool, stages } from "./further-jobs.ts";
import { type RunnerOptions, runnerCommand } from "./options.ts";
import { runPool } from "./pool.ts";
import { type Capacity, type Job, jobsOfShard, predictedMs } from "./schedule.ts";
import { ifSupported, stage } from "./stages.ts";
import { runVitest } from "./suites.ts";
import { oneFailure, sum, type Tally } from "./tally.ts";

/** Catches a file that hangs, also on a busy machine. */
const limitMinutes = 25;

const print = (text: string): void => void process.stdout.write(text);
const seconds = (ms: number): string => `${(ms / 1_000).toFixed(0).padStart(4)} s`;
const jobsIn = ({ projects }: Pool, jobs: readonly Job[]): Job[] =>
  jobs.filter(({ part }) => projects.some(({ name }) => name === part.name));

/** Prints each failure at once, and the rest of a failed file's output at its end. A warning of Node.js also shows the output. */
async function runJob(job: Job): Promise<Tally> {
  using meter = new Meter();
  const pressure = watchPressure();
  let held = "";
  let isShown = false;
  const write = (output: Buffer | string): void => {
    const line = String(output);
    isShown ||= /^(?:FAILED |\(node:\d+\) )/.test(line);
    if (isShown || line.startsWith("time of ")) print(line);
    else held += line;
  };
  const options = { limitMinutes, isBrief: true, write, environment: meter.environment };
  const tally = await runVitest([job.part.name], [job.path], options).catch((error: unknown) => {
    write(`FAILED ${job.path}\n${String(error)}\n`);
    return oneFailure;
  });
  const [demand, hasPassed] = [meter.read(), tally.failed === 0];
  const processors = (demand.processorMs / demand.durationMs).toFixed(2);
  const figures = `${seconds(demand.durationMs)}  ${processors} processors  pressure ${percentText(pressure()).padStart(5)}`;
  print(`${hasPassed ? "passed" : `${held}FAILED`} ${figures}  ${job.path}\n`);
  if (tally.passed + tally.failed > 0) saveMeasurement(job, demand, hasPassed);
  return tally;
}

async function runStages(jobs: readonly Job[], capacity: Capacity): Promise<Tally> {
  const suiteOf = (pool: Pool): (() => Promise<Tally>) =>
    ifSupported(pool.projects.map(({ name }) => name).join(", "), pool.needs, async () =>
      sum(await runPool(jobsIn(pool, jobs), capacity, runJob)),
    );
  const tallies: Tally[] = [];
  for (const [title, pools] of Object.entries(stages)) {
    const due = pools.filter((pool) => jobsIn(pool, jobs).length > 0);
    if (due.length > 0) tallies.push(await stage(title, ...due.map(suiteOf)));
  }
  return sum(tallies);
}

function printPlan(jobs: readonly Job[], capacity: Capacity): void {
  for (const { demand, path } of jobs) print(`${demand ? seconds(demand.durationMs) : "   ? s"}  ${path}\n`);
  print(`\n== predicted for ${capacity.processors} processors\n`);
  let totalMs = 0;
  for (const [title, pools] of Object.entries(stages)) {
    const stageMs = Math.max(...pools.map((pool) => predictedMs(jobsIn(pool, jobs), capacity)));
    print(`${seconds(stageMs)}  ${title}\n`);
    totalMs += stageMs;
  }
  const guessed = jobs.filter(({ demand }) => demand === undefined).length;
  print(`${seconds(totalMs)}  total; ${guessed} of ${jobs.length} files have no record\n`);
}

/** Returns undefined if it has only printed the plan. */
export async function runFurther(words: readonly string[]): Promise<Tally | undefined> {
  const command = runnerCommand("npm run test:further --")
    .argument("[filters...]", "run only files whose path contains one of these")
    .option("--plan", "print the files and the predicted time, and run nothing", false)
    .parse(words, { from: "user" });
  const { shard, share, plan } = command.opts<RunnerOptions & { readonly plan: boolean }>();
  const [all, filters] = [furtherJobs(), command.args];
  const unknown = filters.filter((filter) => !all.some(({ path }) => path.includes(filter)));
  if (unknown.length > 0) command.error(`no path contains ${unknown.join(", ")}; --plan prints the paths`);
  const named = all.filter(({ path }) => filters.length === 0 || filters.some((filter) => path.includes(filter)));
  const jobs = jobsOfShard(named, shard);
  if (jobs.length === 0) command.error("this shard is empty: there are more shards than files");
  const processors = availableParallelism();
  const capacity = { processors, share, jobs: Math.ceil(1.5 * processors), jobsMax: 2 * processors };
  if (!plan) return await runStages(jobs, capacity);
  printPlan(jobs, capacity);
  return undefined;
}
