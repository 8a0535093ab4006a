/** What an operator does for maintenance: with baton a drain, and without it a restart of keepalived at another priority. */
import { has, textOf } from "./keepalived.ts";
import { type Pair, together } from "./pair.ts";

const watchEveryMs = 100;
const resumeWithinMs = 60_000;

export async function move(pair: Pair): Promise<void> {
  await Promise.all([pair.machines.stop(pair.holder, "keepalived"), pair.untilHeldBy(pair.standby)]);
  await pair.startKeepalived(pair.standby, "lower");
}

export async function preempt(pair: Pair): Promise<void> {
  await pair.machines.stop(pair.standby, "keepalived");
  await pair.startKeepalived(pair.standby, "higher");
  await pair.untilHeldBy(pair.standby);
}

/** Undefined without baton. */
async function startDrain(pair: Pair): Promise<{ isRefused: boolean; output: string } | undefined> {
  const place = pair.place(pair.holder);
  return await pair.baton?.startDrain(place, textOf(pair.scenario, "drainOptions", place));
}

/** The clients never leave, so the operator ends the command with Ctrl-C. The host stays drained. */
export async function drain(pair: Pair, meanwhile?: () => Promise<void>): Promise<void> {
  const { holder, standby } = pair;
  // The command reports the move later than the clients see it.
  using _watch = setInterval(() => {
    if (pair.stateOf(standby) === "MASTER") pair.holder = standby;
  }, watchEveryMs);
  const outcome = await startDrain(pair);
  if (outcome?.isRefused && !has(pair.scenario, "mayRefuse")) throw new Error(outcome.output);
  if (outcome === undefined || outcome.isRefused) await move(pair);
  else {
    pair.drained = holder;
    await pair.untilHeldBy(standby);
  }
  await meanwhile?.();
  await pair.machines.stop(pair.standby, "drain", "SIGINT");
}

export async function resume(pair: Pair): Promise<void> {
  if (has(pair.scenario, "noPreempt")) await pair.resume();
  else if (pair.drained === undefined) await preempt(pair);
  else await together([pair.resume(), pair.untilHeldBy(pair.standby, resumeWithinMs)]);
}

/** The operator reads the drain's warning, and types its command. */
export function drainHung(pair: Pair): Promise<void> {
  return drain(pair, async () => {
    pair.machines.signal(pair.standby, "server", "SIGSTOP");
    if (pair.drained !== undefined) await pair.baton?.followWarning(pair.place(pair.drained));
  });
}

export async function drainUnready(pair: Pair): Promise<void> {
  await pair.machines.stop(pair.standby, "server", "SIGKILL");
  const outcome = await startDrain(pair);
  if (outcome?.isRefused === false) throw new Error(`the drain was not refused: ${outcome.output}`);
}
