/** `baton flows --follow` and `--since`: a line for each connection that opens or closes, or their sums. */

import type { ConnectionEvent } from "../../../src/core/api/connection-events.ts";
import type { Json } from "../../../src/core/api/json.ts";
import { abortable } from "../../../src/runtime/abortable.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { eventLine } from "../render/connection-events.ts";
import { overflowNote, summaryJson, summaryLines } from "../render/flow-summary.ts";
import { renderLine } from "../render/text.ts";
import { type Shell, withCoordinators } from "../shell.ts";
import { connectEvents } from "./connection.ts";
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
  return count === 0 && hasGap && !options.follow ? exitCodes.failed : exitCodes.done;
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
  const { since, durable, follow = false } = options;
  await using events = await connectEvents(shell, options, "baton flows");
  const unseen = new Set<string>([...(options.address ?? []), ...(options.owner ?? [])]);
  const warn = async (): Promise<void> => {
    const known = unseen.size === 0 ? {} : await knownNames(shell, options, unseen);
    for (const warning of unmatchable(options, known)) shell.terminal.note(warning);
  };
  if (follow) void warn();
  const [selects, isNew] = [eventSelector(options), repeatFilter()];
  using stop = stopper(durable !== undefined);
  const signal = AbortSignal.any([shell.signal, stop.signal]);
  const subscription = events.connections({
    ...{ address: only(options.address), durable, follow, signal, onNotice: shell.terminal.note },
    ...(since && { from: { since } }),
    containing: searchTexts(options),
  });
  try {
    for await (const { message } of subscription) {
      if (!selects(message) || !isNew(message.id)) continue;
      if (unseen.size > 0) for (const name of [message.address, message.instance]) unseen.delete(name ?? "");
      const isLast = take(message) === "stop";
      // An event is handled only when it has left this process.
      const writing = shell.terminal.writing();
      if (writing !== undefined) await abortable(writing, signal);
      // After a `break`, a durable subscription would repeat this event.
      if (isLast) stop.abort();
    }
  } catch (error) {
    if (!stop.signal.aborted) throw error;
  }
  if (!stop.signal.aborted) await warn();
}

/** Collectors stop their programs with SIGTERM. A durable subscription must store its position first. */
function stopper(isDurable: boolean): AbortController & Disposable {
  const controller = new AbortController();
  const abort = (): void => controller.abort();
  if (isDurable) process.once("SIGTERM", abort);
  return Object.assign(controller, { [Symbol.dispose]: () => void process.off("SIGTERM", abort) });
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
