/** `npm run compare`: runs scenarios with and without baton, and fails if a client is worse off with it. */
import { setMaxListeners } from "node:events";
import { existsSync, realpathSync } from "node:fs";
import { availableParallelism } from "node:os";
import { Command, InvalidArgumentError, Option } from "commander";
import { Permits } from "../../src/runtime/permits.ts";
import { setup } from "../run/compiled/setup.ts";
import { compare, thisBaton } from "./compare.ts";
import type { EventName } from "./events.ts";
import { headlineOf, reportOf } from "./report.ts";
import { draw, eventNames, objectionTo, optionsOf, type Scenario, traitNames } from "./scenario.ts";
import type { TraitName } from "./traits.ts";

function positive(text: string): number {
  if (!/^[1-9]\d{0,5}$/.test(text)) throw new InvalidArgumentError(`"${text}" is not a number from 1 to 999999.`);
  return Number(text);
}

function seedsOf(text: string): number[] {
  return text.split(",").flatMap((range) => {
    const [first = 1, last = first, ...rest] = range.split("-").map(positive);
    if (last < first || rest.length > 0) throw new InvalidArgumentError(`"${range}" is not a range such as 1-100.`);
    return Array.from({ length: last - first + 1 }, (_, index) => first + index);
  });
}

function namesOption(flag: string, known: readonly string[]): Option {
  return new Option(`${flag} <names>`, `separated by commas: ${known.join(", ")}`).argParser((text) => {
    const unknown = text.split(",").find((name) => !known.includes(name));
    if (unknown !== undefined) throw new InvalidArgumentError(`"${unknown}" is none of ${known.join(", ")}.`);
    return text.split(",");
  });
}

const command = new Command("npm run compare --")
  .addOption(
    new Option("--seeds <ranges>", "such as 1-100 or 3,7").argParser(seedsOf).conflicts(["traits", "events", "family"]),
  )
  .addOption(namesOption("--traits", traitNames).default([]))
  .addOption(namesOption("--events", eventNames).default(["move"]))
  .addOption(new Option("--family <number>", "default: both").choices(["4", "6"]))
  .addOption(
    new Option("--keep <moves>", "until a drain, clients must then be neither worse nor better off").choices([
      "planned",
    ]),
  )
  .addOption(new Option("--init", "set the pair up with baton floating init").implies({ keep: "planned" }))
  .option("--jobs <count>", "scenarios that run at once", positive, Math.min(16, 4 * availableParallelism()))
  .option("--baton <path>", 'bin/baton of another version, or "none" to compare two controls', thisBaton)
  .option("--figures", "print the clients' figures also for scenarios that pass")
  .option("--list", "print the scenarios, and run nothing")
  .parse();
const options = command.opts<{
  seeds?: number[];
  traits: TraitName[];
  events: EventName[];
  family?: string;
  keep?: "planned";
  init?: true;
  jobs: number;
  baton: string;
  figures?: true;
  list?: true;
}>();

const setUp = { keep: options.keep, init: options.init };

function named(): readonly Scenario[] {
  const wanted = ([4, 6] as const)
    .filter((family) => Number(options.family ?? family) === family)
    .map((family) => ({ family, traits: options.traits, events: options.events, ...setUp }));
  const possible = wanted.filter((scenario) => objectionTo(scenario) === undefined);
  return possible.length > 0 ? possible : command.error(`error: ${wanted.map(objectionTo)[0]}`);
}

const runs =
  options.seeds?.map((seed) => ({ label: `seed ${seed} `, scenario: draw(seed, setUp) })) ??
  named().map((scenario) => ({ label: "", scenario }));
const print = (line: string): void => void process.stdout.write(`${line}\n`);

async function runAll(): Promise<void> {
  if (process.getuid?.() !== 0) command.error("error: the run needs root, because it creates network namespaces");
  if (options.baton !== "none" && !existsSync(options.baton)) command.error(`error: ${options.baton} does not exist`);
  const program = options.baton === "none" ? undefined : realpathSync(options.baton);
  await setup();
  const stop = new AbortController();
  setMaxListeners(0, stop.signal);
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(name, () => stop.abort());
  process.stdout.on("error", () => stop.abort());
  const permits = new Permits(options.jobs);
  let passed = 0;
  await Promise.all(
    runs.map(async ({ label, scenario }) => {
      try {
        using _permit = await permits.take(stop.signal);
        const outcome = await compare(scenario, program, stop.signal);
        if (outcome.verdict === "ok") passed++;
        print(label + (outcome.verdict === "ok" && !options.figures ? headlineOf(outcome) : reportOf(outcome)));
      } catch (error) {
        if (!stop.signal.aborted) print(`${label}${optionsOf(scenario)}: ${error}`);
      }
    }),
  );
  print(`${passed} passed, ${runs.length - passed} failed${stop.signal.aborted ? " or interrupted" : ""}`);
  process.exitCode = passed === runs.length ? 0 : 1;
}

if (options.list) for (const { label, scenario } of runs) print(label + optionsOf(scenario));
else await runAll();
