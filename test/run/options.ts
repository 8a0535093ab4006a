/** The options that `npm run test:further` and the soak have in common. */
import { Command, InvalidArgumentError } from "commander";
import { defaultShare, type Shard } from "./schedule.ts";

export interface RunnerOptions {
  readonly shard: Shard;
  readonly share: number;
}

const wrongUsage = 2;

function readShard(text: string): Shard {
  const [index = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(text)?.slice(1).map(Number) ?? [];
  if (index < 1 || index > count) throw new InvalidArgumentError("Expected i/n with i from 1 to n, such as 2/4.");
  return { index, count };
}

function readShare(text: string): number {
  const share = Number(text);
  if (share > 0 && share <= 1) return share;
  throw new InvalidArgumentError("Expected a number above 0 and at most 1.");
}

export function runnerCommand(name: string): Command {
  return new Command(name)
    .option("--shard <i/n>", "run one of n sets of files that take similar times", readShard, { index: 1, count: 1 })
    .option("--share <fraction>", "how much of the processors the recorded demands may fill", readShare, defaultShare)
    .exitOverride((error) => process.exit(error.exitCode === 0 ? 0 : wrongUsage));
}
