/**
 * The soak's part `figures`: runs simulations that take too long for CI, and prints their figures. The exit code
 * is 1 if a figure misses its limit or an invariant is violated. `--only NAME` runs one measurement, `--seeds N` changes
 * the number of seeds.
 */
import { parseArgs } from "node:util";
import { lastLine } from "../run/tally.ts";
import { type SoakLine, soakList } from "../simulation/soak-list.ts";
import { processorMs } from "../simulation/stopwatch.ts";
import { isFull } from "./extent.ts";

const wrongUsage = 2;
const seedsMax = 10_000;
/** The usual soak runs these with one seed. The others compare many seeds, or clusters of thousands. */
const usual = ["scenarios", "placement"];

function usage(): string {
  const names = soakList.map(({ name, about }) => `  ${name.padEnd(12)} ${about}`);
  return `usage: node test/soak/figures.ts [--only NAME] [--seeds N]\n\n${names.join("\n")}\n`;
}

/** Returns undefined if the arguments are invalid. */
function readArguments(): { readonly lines: readonly SoakLine[]; readonly seeds: number | undefined } | undefined {
  try {
    const { values } = parseArgs({ options: { only: { type: "string" }, seeds: { type: "string" } } });
    const lines = soakList.filter(({ name }) =>
      values.only === undefined ? isFull || usual.includes(name) : name === values.only,
    );
    const seeds = values.seeds === undefined ? undefined : Number(values.seeds);
    if (values.only === undefined && seeds === undefined && !isFull) return { lines, seeds: 1 };
    if (lines.length === 0) return undefined;
    if (seeds !== undefined && !(Number.isInteger(seeds) && seeds >= 1 && seeds <= seedsMax)) return undefined;
    return { lines, seeds };
  } catch {
    return undefined;
  }
}

function main(): number {
  const wanted = readArguments();
  if (wanted === undefined) {
    process.stderr.write(usage());
    return wrongUsage;
  }
  let failed = 0;
  for (const line of wanted.lines) {
    const seeds = wanted.seeds ?? line.seeds;
    process.stdout.write(`\n${line.name}: ${line.about}, ${seeds} seeds\n`);
    const { figures, violations } = line.measure(seeds, processorMs, (text) => process.stderr.write(`  ${text}\n`));
    for (const { what, value, unit, limit, isWithin } of figures) {
      const outcome = isWithin ? "ok" : "MISSED";
      process.stdout.write(`  ${what.padEnd(46)} ${`${value} ${unit}`.padStart(14)}  ${limit.padEnd(12)} ${outcome}\n`);
    }
    for (const violation of violations) process.stdout.write(`  ${violation}\n`);
    if (violations.length > 0 || figures.some(({ isWithin }) => !isWithin)) failed++;
  }
  process.stdout.write(`${lastLine({ passed: wanted.lines.length - failed, failed, leftOut: [] })}\n`);
  return failed === 0 ? 0 : 1;
}

process.exitCode = main();
