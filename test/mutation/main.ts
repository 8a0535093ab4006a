/** `npm run mutate`: makes small faults in the source, one at a time, and lists those that no unit test notices. */
import { randomInt } from "node:crypto";
import { globSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { Command, InvalidArgumentError } from "commander";
import { repositoryRoot, sourceFiles } from "../check/files.ts";
import { type Mutant, mutantsOf, sampleOf, withSwitches } from "./mutants.ts";
import { findCatch, survey } from "./search.ts";
import { codePath } from "./trial.ts";
import { Worker } from "./worker.ts";

const defaultPaths = [
  ...["flow", "remap", "placement", "failover", "evacuation", "serving", "clients"].map((name) => `src/core/${name}/`),
  "src/cluster/rpc/client/maintenance/",
  "src/coordinator/evacuations/",
  "src/tracker/",
  "src/cluster/gossip/",
  "src/sdk/events/",
  "src/host/hooks/",
  "src/agent/drain/host-drain-watch.ts",
  "src/floating/handover/steps.ts",
  "src/floating/handover/resume-steps.ts",
];

/** The tests of those folders, nearest first. A stage runs only for the mutants that the earlier ones have missed. */
const defaultStages = [
  "test/unit/{{core/**,tracker,cluster/gossip,sdk,sdk/events}/*,host/*hook*}.test.ts",
  "test/{property,unit/{agent,causes,coordinator,floating,cluster/{bus,membership,rpc}}}/*.test.ts",
  "test/{property,unit/{agent,coordinator,floating,tracker,cluster/*}}/slow/*.test.ts",
];

function count(text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new InvalidArgumentError("It must be a whole number above 0.");
  return Number(text);
}

const command = new Command("npm run mutate --")
  .argument("[paths...]", "mutate the source files whose paths begin so", defaultPaths)
  .option("--sample <count>", "the number of mutants", count, 100)
  .option("--seed <seed>", "draws the same sample again from the same source", String(randomInt(1e6)))
  .option("--tests <globs...>", "the test files, one pattern for each stage", defaultStages)
  .option("--budget-ms <ms>", "in each stage, run only a mutant's cheapest tests, for so much processor time", count)
  .parse();
const options = command.opts<{ sample: number; seed: string; tests: string[]; budgetMs?: number }>();
const paths: readonly string[] = command.processedArgs[0];

const sources = sourceFiles(repositoryRoot, ["src", "services"])
  .filter(({ path }) => paths.some((start) => path.startsWith(start)) && /(?<!\.d)\.ts$/.test(path))
  .sort((one, other) => (one.path < other.path ? -1 : 1));
for (const start of paths)
  if (!sources.some(({ path }) => path.startsWith(start))) command.error(`no source file's path begins with ${start}`);
const stages = options.tests.map((pattern) => {
  const files = globSync(pattern, { cwd: repositoryRoot }).filter((path) => path.endsWith(".test.ts"));
  if (files.length === 0) command.error(`no test file matches ${pattern}`);
  return files.sort().map((path) => join(repositoryRoot, path));
});

const all = sources.flatMap(mutantsOf);
const sample = sampleOf(all, options.sample, options.seed);
console.log(`${sample.length} of ${all.length} mutants, with --seed ${options.seed}`);

const directory = mkdtempSync(join(tmpdir(), "mutate-"));
const worker = new Worker(directory);
process.on("exit", () => {
  worker.stop();
  rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
});
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(1));
for (const source of sources) {
  const code = stripTypeScriptTypes(withSwitches(source, sample));
  writeFileSync(codePath(directory, join(repositoryRoot, source.path)), code);
}

const describe = ({ path, line, original, change }: Mutant): string =>
  `${path}:${line} \`${original.length > 80 ? `${original.slice(0, 79)}…` : original}\` ${change}`;

const survivors = new Map(sample.entries());
const reached = new Set<number>();
for (const files of stages) {
  if (survivors.size === 0) break;
  console.log(`trying ${survivors.size} mutants with ${files.length} test files`);
  const reaching = await survey(worker, files);
  for (const [index, mutant] of survivors) {
    if (reaching.has(index)) reached.add(index);
    const found = await findCatch(worker, index, reaching.get(index) ?? [], options.budgetMs ?? Infinity);
    if (found === undefined) continue;
    survivors.delete(index);
    console.log(`caught     ${describe(mutant)}: ${relative(repositoryRoot, found.file)} ${found.result}`);
  }
}
worker.stop();

for (const [index, mutant] of survivors)
  console.log(`${reached.has(index) ? "survived " : "unreached"}  ${describe(mutant)}`);
const missed = new Set(survivors.values());
for (const [kind, mutants] of [...Map.groupBy(sample, ({ kind }) => kind), ["all", sample] as const])
  console.log(`${kind}: caught ${mutants.filter((mutant) => !missed.has(mutant)).length} of ${mutants.length}`);
