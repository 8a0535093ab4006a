/** `baton flows`: the open connections and their owners, or the events of connections. */
import type { Command } from "commander";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addressArgument, type Host, integerArgument } from "../command.ts";
import { listFlows } from "../flows/list.ts";
import { type FlowsOptions, sinceArgument } from "../flows/selection.ts";
import { hasOnlyFloating } from "../shell.ts";

const portMax = 65_535;
const limitMax = 10_000_000;
/** Default of --limit for a table. JSON output has no default limit. */
const tableRowsDefault = 1_000;

export function registerFlows(program: Command, host: Host): void {
  const { shell } = host;
  addCommand(program, {
    usage: "flows",
    summary: catalogue.flows.summary,
    details:
      "If the agent of an instance can't publish its connections, baton says so, and the list may lack some of them.",
    exitCodes: "1 failed, or the list is empty but connections may be missing",
    examples: [
      { command: "baton flows 203.0.113.10", what: `list the first ${tableRowsDefault}` },
      { command: "baton flows 203.0.113.10 --owner vm-a --limit 20", what: "list 20 connections that vm-a owns" },
      { command: "baton flows 203.0.113.10 --json", what: "print all connections as JSON" },
      { command: "baton flows --follow --port 443", what: "watch connections open and close" },
      { command: "baton flows --since 1h --peer 198.51.100.7", what: "see what happened to a client" },
    ],
  })
    .argument("[address]", "public or floating address (default: all)", addressArgument)
    .option("--owner <instance>", "only connections that this instance owns")
    .option("--peer <address>", "only connections of this client", addressArgument)
    .option("--port <number>", "only connections to this port of the address", integerArgument(portMax))
    .option("-f, --follow", "print a line for each connection that opens or closes, until Ctrl-C")
    .option("--since <time>", "print the events since then: 1h, or 2026-01-31T12:00", (text) =>
      sinceArgument(text, shell.clock.nowMs()),
    )
    .option(
      "--nats <list>",
      "comma-separated NATS servers, for events (default: $BATON_NATS_SERVERS, else the known ones)",
    )
    .option(
      "--limit <number>",
      `maximum number of connections or events, 0 for all (default: ${tableRowsDefault} in a table, else all)`,
      integerArgument(limitMax),
    )
    .action(
      action(host, async (address: IpAddress | undefined, options: FlowsOptions) => {
        if (options.follow || options.since)
          return (await import("../flows/events.ts")).printEvents(shell, address, options);
        const limited = { ...options, limit: options.limit ?? (options.json ? 0 : tableRowsDefault) };
        if (await hasOnlyFloating(shell, options))
          return (await import("../floating/flows.ts")).listFlows(shell, address, limited);
        return listFlows(shell, address, limited);
      }),
    );
}
