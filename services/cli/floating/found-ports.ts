/** Finds the ports of a drain. The host's servers may have changed since `baton floating init`. */
import { areMany, subjectOf as manySubject, shortList } from "../../../src/core/maintenance/many-addresses.ts";
import { entryOf } from "../../../src/floating/draining.ts";
import { findUnstartedAgent } from "../../../src/floating/handover/obstacles.ts";
import { mayHaveConnections } from "../../../src/floating/handover/services.ts";
import { FloatingKernelReader } from "../../../src/floating/kernel-reader.ts";
import { InquiryFile } from "../../../src/floating/planned/inquiry.ts";
import {
  type AppliedChange,
  basisOf,
  findChanges,
  isChosenByBaton,
  withChanges,
} from "../../../src/floating/ports/changes.ts";
import { ChangesFile } from "../../../src/floating/ports/changes-file.ts";
import { type Offer, offersMax, type Replies, readReplies } from "../../../src/floating/ports/offers.ts";
import type { PortUse } from "../../../src/floating/ports/port-list.ts";
import { readPortUses } from "../../../src/floating/ports/port-uses.ts";
import { readProposals } from "../../../src/floating/ports/proposals.ts";
import { surveyPeers } from "../../../src/floating/survey.ts";
import type { Shell } from "../shell.ts";
import { callerOf } from "./drain-caller.ts";
import { agentFile, type FloatingOptions, type HostConfig, requireConfig } from "./host-config.ts";

interface Options extends FloatingOptions {
  readonly dryRun?: true;
  readonly atShutdown?: true;
}

type Found = Offer & PortUse & AppliedChange;
type Outcome = Found & Replies & { readonly isInForce: boolean };

export interface DrainConfig extends HostConfig {
  /** `served`, with the ports that the drain keeps. They differ only in a dry run, because no agent applies its changes. */
  readonly foreseen: HostConfig["served"];
}

/** How long the agents have to answer. A peer of version 0.6.0 never does. */
const patienceMs = { plain: 6_000, atShutdown: 3_000 } as const;
const pollMs = 100;

/** Returns the configuration of the drain. It returns at once if the configured ports are up to date. */
export async function findDrainPorts(shell: Shell, options: Options): Promise<DrainConfig> {
  const before = await requireConfig(options);
  using kernelReader = new FloatingKernelReader();
  const all = findUnstartedAgent(before) ? [] : findOffers(kernelReader, before, options);
  if (all.length === 0) return { ...before, foreseen: before.served };
  const { say, note } = callerOf(shell, options);
  if (all.length > offersMax)
    note(
      `warning: a drain changes only ${offersMax} of ${all.length} ports\nnext: run  baton floating init  on each host`,
    );
  const outcomes = await agree(shell, kernelReader, before, all.slice(0, offersMax), options);
  for (const [outcome, where] of summedUp(outcomes))
    if (outcome.isInForce) say(changeText(outcome, where));
    else note(`warning: ${failureText(outcome, where)}\nnext: run  baton floating init  on each host`);
  const config = await requireConfig(options);
  if (!options.dryRun) return { ...config, foreseen: config.served };
  const agreed = outcomes.filter(({ isInForce }) => isInForce);
  const foreseen = config.served.map((entry) => ({
    ...withChanges(entryOf(entry.address, config.floating) ?? entry, agreed),
    peers: entry.peers,
  }));
  return { ...config, foreseen };
}

/** Whether the ports that a drain would add may have connections. */
export function mayNeedNewPorts(kernelReader: FloatingKernelReader, config: HostConfig, options: Options): boolean {
  const offers = findOffers(kernelReader, config, options);
  const changed = config.floating.map((entry) => withChanges(entry, offers));
  return offers.length > 0 && mayHaveConnections(kernelReader, changed);
}

function findOffers(kernelReader: FloatingKernelReader, config: HostConfig, options: Options): Found[] {
  const proposals = readProposals(agentFile(options));
  const choices = config.floating.map((entry) => ({ entry, proposal: proposals.get(entry.address) }));
  if (!choices.some(isChosenByBaton)) return [];
  const usesOf = readPortUses(kernelReader);
  return choices.flatMap((choice) => {
    const { address } = choice.entry;
    // If the address has left, the connections of a new port have broken already.
    return findChanges(choice, usesOf(address), entryOf(address, config.served))
      .filter(({ keeps }) => !keeps || kernelReader.holds(address))
      .map((change) => ({ ...change, isBinding: !options.dryRun, basis: basisOf(choice.entry) }));
  });
}

async function agree(
  { clock, signal }: Shell,
  kernelReader: FloatingKernelReader,
  config: HostConfig,
  found: readonly Found[],
  { dryRun, atShutdown }: Options,
): Promise<Outcome[]> {
  const offers = found.map(({ address, port, keeps, isBinding }) => ({ address, port, keeps, isBinding }));
  using _inquiry = new InquiryFile(config).ask({ offers });
  const endMs = clock.monotonicMs() + patienceMs[atShutdown ? "atShutdown" : "plain"];
  for (; ; await clock.sleep(pollMs, signal)) {
    const views = surveyPeers(kernelReader, config.served);
    const applied = new ChangesFile(config).read();
    const outcomes = found.map((offer): Outcome => {
      const replies = readReplies(kernelReader, offer, views.get(offer.address));
      const isApplied = applied.some(
        ({ address, port, keeps }) => address === offer.address && port === offer.port && keeps === offer.keeps,
      );
      return { ...offer, ...replies, isInForce: replies.isAgreed && (dryRun === true || isApplied) };
    });
    const isSettled = outcomes.every(({ isInForce, declining }) => isInForce || declining.length > 0);
    if (isSettled || clock.monotonicMs() >= endMs) return outcomes;
  }
}

/** Many addresses with the same outcome share a line. Returns each outcome with the words for its addresses. */
function summedUp(outcomes: readonly Outcome[]): (readonly [Outcome, string])[] {
  if (!areMany(outcomes)) return outcomes.map((outcome) => [outcome, outcome.address]);
  const groups = Map.groupBy(outcomes, (outcome) => (outcome.isInForce ? changeText : failureText)(outcome, ""));
  return [...groups.values()].flatMap((same) => {
    const addresses = same.map(({ address }) => address);
    return same.slice(0, 1).map((first) => [first, (first.isInForce ? manySubject : shortList)(addresses)] as const);
  });
}

function subjectOf({ port, program, isOutgoing }: Found, where: string): string {
  return `${port} of ${where} (${isOutgoing ? "outgoing connections" : program})`;
}

function changeText(change: Found, where: string): string {
  return change.keeps
    ? `The drain also keeps ${subjectOf(change, where)}.`
    : `The drain leaves out ${subjectOf(change, where)}: ${change.reason}.`;
}

function failureText(outcome: Outcome, where: string): string {
  const { keeps, declining, silent } = outcome;
  const start = `the drain can't ${keeps ? "keep" : "leave out"} ${subjectOf(outcome, where)}`;
  if (declining.length > 0)
    return `${start}: at ${declining.join(", ")}, the configuration leaves the port out, or its program is not known to be safe`;
  return `${start}: baton's agent ${silent.length > 0 ? `at ${silent.join(", ")}` : "on this host"} is older, or does not run`;
}
