/** Runs the agent's pace for an agent that watches another host, and prints when it ticks and when it checks the kernel. */
import { execFileSync } from "node:child_process";
import { Pace } from "../../../src/agent/pace.ts";

export interface PaceObservations {
  /** The checks of the kernel during four ticks in which nothing happens. */
  readonly checksAtRest: number;
  /** The checks during the two ticks after another program has changed nftables. */
  readonly checksAfterChange: number;
  readonly shortestTickGapMs: number;
}

const ticksMs: number[] = [];
let checks = 0;
let call = Promise.withResolvers<void>();

function note(kind: "tick" | "check"): void {
  if (kind === "tick") ticksMs.push(performance.now());
  else checks++;
  call.resolve();
  call = Promise.withResolvers();
}

async function checksDuring(ticks: number): Promise<number> {
  const [ticksBefore, checksBefore] = [ticksMs.length, checks];
  while (ticksMs.length < ticksBefore + ticks) await call.promise;
  return checks - checksBefore;
}

const agent = {
  isBusy: true,
  needsChecks: false,
  tick: () => note("tick"),
  restore(): boolean {
    note("check");
    return false;
  },
};
const stop = new AbortController();
const running = new Pace().run(agent, stop.signal).catch(() => undefined);

// The agent begins with 40 checks or ticks.
while (checks + ticksMs.length <= 40) await call.promise;
await checksDuring(1);
const checksAtRest = await checksDuring(4);
execFileSync("nft", ["add table inet other"]);
const checksAfterChange = await checksDuring(2);
stop.abort();
await running;

const gapsMs = ticksMs.slice(1).map((atMs, index) => atMs - (ticksMs[index] ?? 0));
const observations: PaceObservations = { checksAtRest, checksAfterChange, shortestTickGapMs: Math.min(...gapsMs) };
console.log(JSON.stringify(observations));
