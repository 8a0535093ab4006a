/** `baton flows`: the open connections and their owners, or the events of connections. */
import { type Command, Option } from "commander";
import { connectionEnds } from "../../../src/core/api/connection-ends.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addressArgument, type Host, integerArgument } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import {
  durableArgument,
  endArgument,
  groupingArgument,
  natsOption,
  ownerArgument,
  sinceArgument,
  timeArgument,
} from "../flows/arguments.ts";
import { listFlows } from "../flows/list.ts";
import { contradiction, type FlowsOptions, groupings } from "../flows/selection.ts";
import { type OptionGroups, withOptionGroups } from "../option-groups.ts";
import { listOf } from "../repeated-options.ts";
import { clientOption, portFlags, portRangesOption } from "../shared-options.ts";
import { hasOnlyFloating, type Shell } from "../shell.ts";

const limitMax = 10_000_000;
/** Default of --limit for a table. JSON output has no default limit. */
const tableRowsDefault = 1_000;

const optionGroups: OptionGroups = {
  "Which connections": ["--client", "--port", "--owner", "--limit"],
  "Events instead of open connections": ["--follow", "--since", "--until", "--end", "--by", "--durable"],
};

export function registerFlows(program: Command, host: Host): void {
  const { shell } = host;
  const command = addCommand(program, {
    usage: "flows",
    summary: catalogue.flows.summary,
    details:
      "Each filter takes several values, with commas or repeated. " +
      "If the agent of an instance can't publish its connections, baton says so, and the list may lack some of them.",
    exitCodes: "1 failed, or the list is empty but connections may be missing",
    examples: [
      { command: "baton flows 203.0.113.10", what: `list the first ${tableRowsDefault}` },
      { command: "baton flows 203.0.113.10 --owner vm-a --limit 20", what: "list 20 connections that vm-a owns" },
      { command: "baton flows 203.0.113.10 --json", what: "print all connections as JSON" },
      { command: "baton flows --follow --port 443", what: "watch connections open and close" },
      { command: "baton flows --follow --json --durable logs", what: "feed a log collector" },
      { command: "baton flows --since 1h --client 198.51.100.7", what: "see what happened to a client" },
      { command: "baton flows --since 2h --until 1h --end reset --by client", what: "count the resets of each client" },
    ],
  })
    .argument("[addresses...]", "public or floating addresses (default: all)", listOf(addressArgument))
    .option("--owner <instances>", "only connections that these instances own", listOf(ownerArgument))
    .addOption(clientOption())
    .addOption(portRangesOption(portFlags.port, "only these ports of the address: 443, tcp/443, 8000-8099, udp"))
    .addOption(
      new Option("--end <ways>", "only the events of connections that end in one of these ways")
        .choices(connectionEnds)
        .argParser(listOf(endArgument)),
    )
    .option("-f, --follow", "print a line for each connection that opens or closes, until Ctrl-C")
    .option("--since <time>", "print the events since then: 1h, or 2026-01-31T12:00", (text) =>
      sinceArgument(text, shell.clock.nowMs()),
    )
    .option("--until <time>", "with --since: leave out later events", (text) => timeArgument(text, shell.clock.nowMs()))
    .addOption(
      new Option("--by <what>", "with --since: print counts and bytes instead of events")
        .choices(["client", ...groupings])
        .argParser(groupingArgument),
    )
    .option("--durable <name>", "print the events that no earlier run with this name has printed", durableArgument)
    .addOption(natsOption())
    .option(
      "--limit <number>",
      `maximum number of connections, events or rows, 0 for all (default: ${tableRowsDefault} in a table, else all)`,
      integerArgument(limitMax),
    );
  withOptionGroups(command, optionGroups).action(
    action(
      host,
      (
        address: readonly IpAddress[],
        { client, ...options }: FlowsOptions & { readonly client?: FlowsOptions["peer"] },
      ) => showFlows(shell, { ...options, ...(client && { peer: client }), ...(address.length > 0 && { address }) }),
    ),
  );
}

async function showFlows(shell: Shell, options: FlowsOptions): Promise<ExitCode> {
  const wrong = contradiction(options);
  if (wrong !== undefined)
    throw new CommandFailed(exitCodes.wrongUsage, wrong, "name a period of the past, as in  --since 2h --until 1h");
  const limited = { ...options, limit: options.limit ?? (options.json ? 0 : tableRowsDefault) };
  if (options.by) return (await import("../flows/events.ts")).printSummary(shell, options.by, limited);
  if (options.follow || options.since || options.durable)
    return (await import("../flows/events.ts")).printEvents(shell, options);
  if (await hasOnlyFloating(shell, options)) return (await import("../floating/flows.ts")).listFlows(shell, limited);
  return listFlows(shell, limited);
}
