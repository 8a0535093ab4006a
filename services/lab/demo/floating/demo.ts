/**
 * `baton demo floating`: upgrades the master of two equal pairs with keepalived at the same time. Only one pair has baton.
 *
 * The exit code is 0 only if that pair keeps every connection. The measuring client in services/lab/traffic decides that.
 */
import { sleep } from "../../../../src/runtime/retry.ts";
import type { OpenLab } from "../../directory.ts";
import { createLab, hostOf, rebootHost, serviceOf } from "../../lab.ts";
import { defaultOptions, type LabEdge } from "../../options.ts";
import { untilHeldBy } from "../../pair/holder.ts";
import { udpIdleMs } from "../../pair/programs.ts";
import { pairHosts } from "../../plan.ts";
import { stopService } from "../../services.ts";
import { reserveLabs } from "../labs.ts";
import type { Screen } from "../screen.ts";
import { drainArguments, initArguments, runBaton } from "./commands.ts";
import { connectionSets, type DemoMove, faultsOf, moves, udpFlows } from "./outcome.ts";
import { address, MeasuredPair } from "./pair.ts";
import { comparisonLines } from "./text.ts";

const names = { alone: "baton-demo-alone", withBaton: "baton-demo-floating" } as const;
/** How long the connections carry traffic before a move, and after it. */
const trafficMs = 1_500;
const moveTimeoutMs = 30_000;

/** Waits for all steps, also if one fails. A step that continued would create what the clean-up has just removed. */
async function together<T>(steps: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(steps);
  return await Promise.all(steps);
}

/** Shows the first host's table of ports. */
async function setUp(lab: OpenLab, screen: Screen, signal: AbortSignal): Promise<void> {
  for (const host of pairHosts) {
    screen.say(`  ${host}# baton ${initArguments.join(" ")}`);
    const onLine = (line: string): void => {
      if (host === pairHosts[0] && /^(?:PORT |tcp\/|udp\/|baton: )/.test(line)) screen.say(`    ${line}`);
    };
    await runBaton(lab, host, initArguments, onLine, signal);
  }
}

/** Returns the drain's report. */
async function upgrade(
  alone: MeasuredPair,
  withBaton: MeasuredPair,
  screen: Screen,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const onBoth = async (step: (pair: MeasuredPair) => Promise<void>): Promise<void> => {
    await together([step(alone), step(withBaton)]);
    signal.throwIfAborted();
  };
  const open = async (move: DemoMove): Promise<void> => {
    const count = connectionSets.reduce((sum, set) => sum + set.count, 0);
    screen.say(`  A client opens ${count} TCP connections and ${udpFlows} UDP flows to ${move.from}.`);
    await onBoth((pair) => pair.open(move));
    await sleep(trafficMs, signal);
  };
  const arrive = async ({ to }: DemoMove): Promise<void> => {
    await onBoth(({ lab }) => untilHeldBy(lab, to, moveTimeoutMs, signal));
    screen.say(`  ${to} holds ${address}.`);
  };
  const [away, back] = moves;
  await onBoth((pair) => pair.visit());
  await open(away);

  screen.title(`\n${away.title}`);
  screen.say(`  Without baton, keepalived stops. With it: ${away.from}# baton ${drainArguments.join(" ")}`);
  const counted = Promise.withResolvers<void>();
  const output = [] as string[];
  const onLine = (line: string): void => {
    screen.say(`    ${line}`);
    output.push(line);
    if (line.startsWith("Waiting for")) counted.resolve();
  };
  const draining = runBaton(withBaton.lab, away.from, drainArguments, onLine, signal);
  await together([
    stopService(alone.lab, serviceOf(alone.lab, `keepalived-${away.from}`), signal),
    Promise.race([counted.promise, draining]),
  ]);
  await arrive(away);
  await open(back);
  screen.say(`  (The client ends its connections to ${away.from}. A UDP flow counts for ${udpIdleMs / 1000} s more.)`);
  await onBoth((pair) => pair.close(away));
  await draining;

  screen.title(`\n${back.title}`);
  await onBoth(({ lab }) => rebootHost(lab, hostOf(lab, back.to), true, signal));
  await arrive(back);
  await sleep(trafficMs, signal);
  await onBoth((pair) => pair.close(back));
  return output.filter((line) => line.includes(" survived the move"));
}

/** Returns the exit code. */
export async function runFloatingDemo(screen: Screen, signal: AbortSignal): Promise<number> {
  await using _labs = await reserveLabs(Object.values(names), screen, signal);
  screen.title(`keepalived moves ${address} between ${pairHosts.join(" and ")}, without baton and with it`);
  screen.say("  Two equal pairs start in network namespaces on this host. One of them gets baton:");
  const create = (name: string, edge: LabEdge): Promise<OpenLab> =>
    createLab({ ...defaultOptions, name, edge }, () => undefined, signal);
  const labs = [create(names.alone, "keepalived-alone"), create(names.withBaton, "keepalived")] as const;
  await together(labs);
  await using alone = new MeasuredPair(await labs[0]);
  await using withBaton = new MeasuredPair(await labs[1]);
  await setUp(withBaton.lab, screen, signal);
  const report = await upgrade(alone, withBaton, screen, signal);
  const outcomes = await Promise.all([alone.finish(), withBaton.finish()]);
  const faults = faultsOf(...outcomes);
  screen.print((paint) => comparisonLines(...outcomes, faults, paint));
  screen.title("\nThe drain's report");
  for (const line of report) screen.say(`  ${line}`);
  return faults.length === 0 ? 0 : 1;
}
