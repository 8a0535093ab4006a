/** `baton flows` in a cluster: the open connections, from the trackers. */
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { Flow } from "../../../src/core/flow/flow.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { flowJson, flowTable, limitNote } from "../render/flows.ts";
import { type Shell, withCoordinators } from "../shell.ts";
import { type FlowsOptions, selects } from "./selection.ts";

export function listFlows(shell: Shell, address: string | undefined, options: FlowsOptions): Promise<ExitCode> {
  return withCoordinators(shell, options, async (coordinators) => {
    const unknown = await unknownInstances(coordinators, address, options.owner);
    const addresses = address === undefined ? await clusterAddresses(coordinators) : [address];
    const pages = selectedPages(coordinators, addresses, options);
    const form = { limit: options.limit ?? 0, isIncomplete: unknown.length > 0, showsAddress: address === undefined };
    const count = await (options.json ? printJson(shell, pages) : printTable(shell, pages, form));
    for (const reason of unknown) shell.terminal.note(reason);
    return count === 0 && unknown.length > 0 ? exitCodes.failed : exitCodes.done;
  });
}

/** The public and the floating ones. */
export async function clusterAddresses(coordinators: BatonClient): Promise<readonly string[]> {
  const lists = await Promise.all([coordinators.listAddresses(), coordinators.listFloatingAddresses()]);
  return [...new Set(lists.flat().map(({ address }) => address))];
}

async function* selectedPages(
  coordinators: BatonClient,
  addresses: readonly string[],
  options: FlowsOptions,
): AsyncGenerator<readonly Flow[], void> {
  const { owner, peer, port, limit = 0 } = options;
  // Trackers don't select by port, so they can't apply the limit then.
  const filter = {
    limit: port === undefined ? limit : 0,
    ...(owner !== undefined && { owner }),
    ...(peer && { peer }),
  };
  let left = limit || Number.POSITIVE_INFINITY;
  for (const address of addresses)
    for await (const page of coordinators.listFlows({ address, ...filter })) {
      const selected = (port === undefined ? page : page.filter(({ key }) => selects(options, key))).slice(0, left);
      yield selected;
      left -= selected.length;
      if (left === 0) return;
    }
}

/**
 * Says for each instance with connections of the address why trackers may not know all of them.
 */
async function unknownInstances(
  coordinators: BatonClient,
  address: string | undefined,
  owner: string | undefined,
): Promise<readonly string[]> {
  const [instances, remaps, floating] = await Promise.all([
    coordinators.listInstances(),
    coordinators.listRemaps({ ...(address && { address }), openOnly: true }),
    coordinators.listFloatingAddresses(),
  ]);
  const isAsked = (other: string): boolean => (address ?? other) === other;
  const hosts = floating.filter((view) => isAsked(view.address)).flatMap((view) => view.hosts);
  const others = new Set([
    ...remaps.flatMap(({ source, target }) => [source, target]),
    ...hosts.map((host) => host.instance),
  ]);
  return instances
    .filter(({ name, addresses }) => (addresses.some(isAsked) || others.has(name)) && (owner ?? name) === name)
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

interface TableForm {
  readonly limit: number;
  readonly isIncomplete: boolean;
  readonly showsAddress: boolean;
}

async function printTable(
  { terminal, clock }: Shell,
  pages: AsyncIterable<readonly Flow[]>,
  { limit, isIncomplete, showsAddress }: TableForm,
): Promise<number> {
  const flows: Flow[] = [];
  for await (const page of pages) flows.push(...page);
  if (flows.length > 0 || !isIncomplete) terminal.lines(flowTable(flows, clock.nowMs(), showsAddress));
  else terminal.lines([["The open connections are not known."]]);
  if (limit > 0 && flows.length >= limit) terminal.note(limitNote(limit));
  return flows.length;
}
