/** What an operator does for maintenance: with baton a drain, and without it a restart of keepalived at another priority. */
import { rmSync, writeFileSync } from "node:fs";
import { laterMsMax } from "./judgement.ts";
import { has, textOf } from "./keepalived.ts";
import { ports } from "./layout.ts";
import { type Pair, together } from "./pair.ts";
import { Connection, isListening } from "./sockets.ts";

const watchEveryMs = 100;
const resumeWithinMs = 60_000;
/** Long enough for three failed checks, an election, and some refused clients. */
const failingCheckMs = 8_000;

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

/** The operator stops the drained host's servers, and without a drain also its keepalived. The holder serves all the time. */
export async function failCheckInUpgrade(pair: Pair): Promise<void> {
  const { machines, holder, standby } = pair;
  if (pair.drained === undefined) await machines.stop(standby, "keepalived");
  await machines.stop(standby, "server");
  const flag = machines.file(holder, "run/check-fails");
  writeFileSync(flag, "");
  await machines.pass(failingCheckMs);
  // The clients may not notice, because a holder without a listener offers new connections to a peer that still has old ones.
  if (pair.stateOf(holder) !== "MASTER") throw new Error("the drained host has taken the address without its server");
  rmSync(flag);
}

/** Throws if a connection from the floating address neither works nor fails. */
export async function connectFromDrained(pair: Pair): Promise<void> {
  const { machines, drained, scenario } = pair;
  // Such a connection hangs without baton too, if the host keeps the address or a firewall drops the packets.
  if (drained === undefined || has(scenario, "routed") || has(scenario, "mayLetGo")) return;
  const { at, address, namespace, server } = pair.place(drained);
  const target = { address: at("far", "neighbour"), port: ports.outside };
  const isServed = (): Promise<boolean> => isListening({ ...target, namespace: namespace("far") });
  if (!(await isServed())) machines.start("far", "server", server("far", target.address, target.port));
  await machines.until("the server at far", isServed);
  using connection = new Connection({ ...target, namespace: namespace(drained), source: address }, {});
  let hasEnded = false;
  void connection.ask("name\n").then(() => {
    hasEnded = true;
  });
  await machines.until("an answer or an error at the drained host", () => hasEnded, laterMsMax);
}
