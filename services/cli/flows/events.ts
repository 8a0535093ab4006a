/** `baton flows --follow` and `--since`: a line for each connection that opens or closes. */
import { NatsError } from "nats";
import { connectFault } from "../../../src/cluster/bus/nats-fault.ts";
import type { ConnectionEvent } from "../../../src/core/api/connection-events.ts";
import type { Json } from "../../../src/core/api/json.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { abortable } from "../../../src/runtime/abortable.ts";
import type { BatonEvents } from "../../../src/sdk/events/subscription.ts";
import { eventsConnector } from "../event-access.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { eventLine } from "../render/connection-events.ts";
import { renderLine } from "../render/text.ts";
import {
  adoptOwnIdentity,
  defaultEndpoints,
  endpointTexts,
  hasOnlyFloating,
  type Shell,
  withCoordinators,
} from "../shell.ts";
import { clusterAddresses } from "./list.ts";
import { type FlowsOptions, selects } from "./selection.ts";

/** A repeat is dropped if at most so many events were printed since the first. */
const recentIdsMax = 100_000;
const addressCheckMs = 3_000;
const nameServers = "name the cluster's NATS servers with --nats or BATON_NATS_SERVERS";

export async function printEvents(
  shell: Shell,
  address: IpAddress | undefined,
  options: FlowsOptions,
): Promise<ExitCode> {
  const { terminal, signal } = shell;
  const { since, follow = false } = options;
  await using events = await connect(shell, options);
  const checked = address && noteUnknownAddress(shell, address, options);
  const isNew = repeatFilter();
  const style = { ...terminal.style(), width: 0 };
  let count = 0;
  let hasGap = false;
  for await (const { message } of events.connections({ address, from: since ? { since } : "new", follow, signal })) {
    if (!isSelected(options, message) || !isNew(message.id)) continue;
    if (options.json) terminal.json(message as Json);
    else terminal.write(`${renderLine(eventLine(message), style)}\n`);
    if (message.event === "gap") hasGap = true;
    else if (++count === options.limit) return exitCodes.done;
  }
  if (count > 0) return exitCodes.done;
  await checked;
  if (!hasGap && !options.json) terminal.lines([["No connection events."]]);
  return hasGap ? exitCodes.failed : exitCodes.done;
}

/** A gap may hide connections of any peer and port. */
function isSelected(options: FlowsOptions, event: ConnectionEvent): boolean {
  if (options.owner !== undefined && (event.instance ?? options.owner) !== options.owner) return false;
  return event.event === "gap" || selects(options, event);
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
  const connector = eventsConnector(shell, options, named.length > 0 ? named : defaultEndpoints(own), "baton flows");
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

/** Only a hint at a mistyped address: a removed one has events too, and reading them needs no coordinator. */
async function noteUnknownAddress(shell: Shell, address: IpAddress, options: FlowsOptions): Promise<void> {
  const signal = shell.clock.timeout(addressCheckMs, shell.signal);
  const quiet = { ...shell, signal, terminal: { ...shell.terminal, note: () => undefined } };
  await withCoordinators(quiet, options, async (coordinators) => {
    if (!(await clusterAddresses(coordinators)).includes(address))
      shell.terminal.note(`warning: the cluster has no address ${address} now`);
    return exitCodes.done;
  }).catch(() => undefined);
}
