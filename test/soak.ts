/**
 * `npm run soak [-- PART...]`: runs all parts of the soak, or the named ones, and ends with a table of their results.
 * `--list` prints the parts. The exit code is 1 if a test has failed, or if none has passed.
 */
import { exitCode } from "./run/tally.ts";
import { execute } from "./soak/runner/execute.ts";
import { parts } from "./soak/runner/parts.ts";
import { runParts, summaryOf, totalOf } from "./soak/runner/results.ts";

const wrongUsage = 2;
const list = parts.map(({ name, about }) => `  ${name.padEnd(12)} ${about}`).join("\n");
const usage = `usage: npm run soak [-- PART... | --list]\n\n${list}`;

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}

async function main(words: readonly string[]): Promise<number> {
  if (words.includes("--list") || words.includes("--help")) {
    say(usage);
    return 0;
  }
  const unknown = words.filter((word) => !parts.some(({ name }) => name === word));
  if (unknown.length > 0) {
    process.stderr.write(`the soak has no part ${unknown.join(", ")}\n${usage}\n`);
    return wrongUsage;
  }
  const chosen = parts.filter(({ name }) => words.length === 0 || words.includes(name));
  const results = await runParts(chosen, execute, say);
  say(summaryOf(results));
  return exitCode(totalOf(results).tally, false);
}

process.exitCode = await main(process.argv.slice(2));
