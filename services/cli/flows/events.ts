/** `baton flows --follow` and `--since`: a line for each connection that opens or closes, or their sums. */

import { NatsError } from "nats";
import { connectFault } from "../../../src/cluster/bus/nats-fault.ts";
import type { ConnectionEvent } from "../../../src/core/api/connection-events.ts";
import type { Json } from "../../../src/core/api/json.ts";
import { abortable } from "../../../src/runtime/abortable.ts";
import { defaultEndpoints } from "../../../src/runtime/discovery.ts";
import type { BatonEvents } from "../../../src/sdk/events/subscription.ts";
import { eventsConnector } from "../event-access.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { eventLine } from "../render/connection-events.ts";
import { overflowNote, summaryJson, summaryLines } from "../render/flow-summary.ts";
import { renderLine } from "../render/text.ts";
import { adoptOwnIdentity, endpointTexts, hasOnlyFloating, type Shell, withCoordinators } from "../shell.ts";
import { clusterAddresses } from "./list.ts";
import {
  eventSelector,
  type FlowsOptions,
  type Grouping,
  type Known,
  only,
  searchTexts,
  unmatchable,
} from "./selection.ts";
import { Summariser } from "./summary.ts";

/** A repeat is dropped if at most so many events were printed since the first. */
const recentIdsMax = 100_000;
const nameCheckMs = 3_000;
const nameServers = "name the cluster's NATS servers with --nats or BATON_NATS_SERVERS";

export async function printEvents(shell: Shell, options: FlowsOptions): Promise<ExitCode> {
  const { terminal } = shell;
  const style = { ...terminal.style(), width: 0 };
  let count = 0;
  let hasGap = false;
  await readEvents(shell, options, (event) => {
    if (options.json) terminal.json(event as Json);
    else terminal.write(`${renderLine(eventLine(event), style)}\n`);
    hasGap ||= event.event === "gap";
    return event.event !== "gap" && ++count === options.limit ? "stop" : undefined;
  });
  if (count === 0 && !hasGap && !options.json) terminal.lines([["No connection events."]]);
  return count === 0 && hasGap ? exitCodes.failed : exitCodes.done;
}

export async function printSummary(shell: Shell, by: Grouping, options: FlowsOptions): Promise<ExitCode> {
  const { terminal } = shell;
  const summariser = new Summariser(by);
  await readEvents(shell, options, (event) => void summariser.add(event));
  const summary = summariser.summary(options.limit ?? 0);
  if (options.json) terminal.json(summaryJson(summary));
  else
    for (const line of summaryLines(summary))
      terminal.write(`${renderLine(line, { ...terminal.style(), width: 0 })}\n`);
  if (summary.hasOverflowed) terminal.note(overflowNote);
  return summary.groups.length === 0 && summary.gapCount > 0 ? exitCodes.failed : exitCodes.done;
}

/**
 * Passes each selected event once, and warns of filters that can't match. It reads to the end of the stream also with
 * --until, because events and gaps may have arrived late.
 */
async function readEvents(
  shell: Shell,
  options: FlowsOptions,
  take: (event: ConnectionEvent) => "stop" | undefined,
): Promise<void> {
  const { since, follow = false } = options;
  await using events = await connect(shell, options);
  const unseen = new Set<string>([...(options.address ?? []), ...(options.owner ?? [])]);
  const warn = async (): Promise<void> => {
    const known = unseen.size === 0 ? {} : await knownNames(shell, options, unseen);
    for (const warning of unmatchable(options, known)) shell.terminal.note(warning);
  };
  if (follow) void warn();
  const [selects, isNew] = [eventSelector(options), repeatFilter()];
  const part = { address: only(options.address), containing: searchTexts(options) };
  for await (const { message } of events.connections({
    ...part,
    from: since ? { since } : "new",
    follow,
    signal: shell.signal,
  })) {
    if (!selects(message) || !isNew(message.id)) continue;
    if (unseen.size > 0) for (const name of [message.address, message.instance]) unseen.delete(name ?? "");
    if (take(message) === "stop") return;
  }
  await warn();
}

function repeatFilter(): (id: string) => boolean {
  let older = new Set<string>();
  let newer = new Set<string>();
  return (id) => {
    if (newer.has(id) || older.has(id)) return false;
    if (newer.size === recentIdsMax) {
      older = newer;
      newer = new Set();
    }
    newer.add(id);
    return true;
  };
}

async function connect(shell: Shell, options: FlowsOptions): Promise<BatonEvents> {
  const own = await adoptOwnIdentity(shell.env);
  const named = endpointTexts(shell, options);
  const connector = await eventsConnector(
    shell,
    options,
    named.length > 0 ? named : defaultEndpoints(own),
    "baton flows",
  );
  if (connector === undefined && (await hasOnlyFloating(shell, options)))
    throw new CommandFailed(
      exitCodes.refused,
      "connection events need a cluster, and this host has none",
      "create one with  baton init --agent",
    );
  if (connector === undefined)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      "no NATS server is known",
      `run the command as root on a control host, set BATON_IDENTITY, or ${nameServers}`,
    );
  try {
    return await abortable(connector(), shell.signal);
  } catch (error) {
    if (!(error instanceof NatsError)) throw error;
    const next = `check that NATS runs and accepts your identity, or ${nameServers}`;
    throw new CommandFailed(exitCodes.unreachable, `could not connect to NATS: ${connectFault(error)}`, next);
  }
}

/**
 * The cluster's names, and those that the events have shown. Empty if no coordinator answers, because reading events needs
 * none.
 */
async function knownNames(shell: Shell, options: FlowsOptions, unseen: ReadonlySet<string>): Promise<Known> {
  const signal = shell.clock.timeout(nameCheckMs, shell.signal);
  const quiet = { ...shell, signal, terminal: { ...shell.terminal, note: () => undefined } };
  const seen = (named: readonly string[]): string[] => named.filter((name) => !unseen.has(name));
  const { address, owner } = options;
  return await withCoordinators<Known>(quiet, options, async (coordinators) => ({
    addresses: address && [...seen(address), ...(await clusterAddresses(coordinators))],
    instances: owner && [...seen(owner), ...(await coordinators.listInstances()).map(({ name }) => name)],
  })).catch(() => ({}));
}
