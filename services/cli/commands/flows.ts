/** `baton flows`: lists the open connections of a public address and their owners. */
import type { Command } from "commander";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { FlowFilter } from "../../../src/core/api/requests.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Flow } from "../../../src/core/flow/flow.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addressArgument, type Host, integerArgument } from "../command.ts";
import { exitCodes } from "../exit-code.ts";
import { flowJson, flowTable, limitNote } from "../render/flows.ts";
import { type CommonOptions, hasOnlyFloating, type Shell, withCoordinators } from "../shell.ts";

interface FlowsOptions extends CommonOptions {
  readonly owner?: string;
  readonly peer?: IpAddress;
  readonly limit?: number;
}

const limitMax = 10_000_000;
/** Default of --limit for a table. JSON output has no default limit. */
const tableRowsDefault = 1_000;

export function registerFlows(program: Command, host: Host): void {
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
    ],
  })
    .argument("<address>", "public or floating address", addressArgument)
    .option("--owner <instance>", "only connections that this instance owns")
    .option("--peer <address>", "only connections of this client", addressArgument)
    .option(
      "--limit <number>",
      `maximum number of connections, 0 for all (default: ${tableRowsDefault}, with --json all)`,
      integerArgument(limitMax),
    )
    .action(
      action(host, async (address: IpAddress, options: FlowsOptions) => {
        const limit = options.limit ?? (options.json ? 0 : tableRowsDefault);
        const filter: FlowFilter = {
          address,
          limit,
          ...(options.owner !== undefined && { owner: options.owner }),
          ...(options.peer !== undefined && { peer: options.peer }),
        };
        if (await hasOnlyFloating(host.shell, options))
          return (await import("../floating/flows.ts")).listFlows(host.shell, { ...filter, address }, options);
        return withCoordinators(host.shell, options, async (coordinators) => {
          const unknown = await unknownInstances(coordinators, address, options.owner);
          const pages = coordinators.listFlows(filter);
          const count = await (options.json
            ? printJson(host.shell, pages)
            : printTable(host.shell, pages, limit, unknown.length > 0));
          for (const reason of unknown) host.shell.terminal.note(reason);
          return count === 0 && unknown.length > 0 ? exitCodes.failed : exitCodes.done;
        });
      }),
    );
}

/**
 * Says for each instance with connections of the address why trackers may not know all of them.
 */
async function unknownInstances(
  coordinators: BatonClient,
  address: IpAddress,
  owner: string | undefined,
): Promise<readonly string[]> {
  const [instances, remaps, floating] = await Promise.all([
    coordinators.listInstances(),
    coordinators.listRemaps({ address, openOnly: true }),
    coordinators.listFloatingAddresses(),
  ]);
  const hosts = floating.find((view) => view.address === address)?.hosts ?? [];
  const others = new Set([
    ...remaps.flatMap(({ source, target }) => [source, target]),
    ...hosts.map((host) => host.instance),
  ]);
  return instances
    .filter(({ name, addresses }) => (addresses.includes(address) || others.has(name)) && (owner ?? name) === name)
    .filter(({ flowsUnknown }) => flowsUnknown === true)
    .map(({ name, connected, troubles = [] }) => {
      const reason = connected ? (troubles[0] ?? "its agent can't publish them") : "its agent is not connected";
      return `The newest connections of ${name} may be missing: ${reason}`;
    });
}

/** Writes one JSON list page by page, so that a million flows need not fit into memory. Returns their number. */
async function printJson({ terminal }: Shell, pages: AsyncIterable<readonly Flow[]>): Promise<number> {
  let count = 0;
  for await (const page of pages)
    for (const flow of page) terminal.write(`${count++ === 0 ? "[" : ","}${JSON.stringify(flowJson(flow))}`);
  terminal.write(count === 0 ? "[]\n" : "]\n");
  return count;
}

async function printTable(
  { terminal, clock }: Shell,
  pages: AsyncIterable<readonly Flow[]>,
  limit: number,
  isIncomplete: boolean,
): Promise<number> {
  const flows: Flow[] = [];
  for await (const page of pages) flows.push(...page);
  if (flows.length > 0 || !isIncomplete) terminal.lines(flowTable(flows, clock.nowMs()));
  else terminal.lines([["The open connections are not known."]]);
  if (limit > 0 && flows.length >= limit) terminal.note(limitNote(limit));
  return flows.length;
}
