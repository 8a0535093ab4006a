/** `baton flows` in a cluster: the open connections, from the trackers. */
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { InstanceView } from "../../../src/core/api/views.ts";
import type { Flow } from "../../../src/core/flow/flow.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { flowJson, flowTable, limitNote } from "../render/flows.ts";
import { type Shell, withCoordinators } from "../shell.ts";
import { allows, endsSelector, type FlowsOptions, isOneAddress, only, unmatchable } from "./selection.ts";

export function listFlows(shell: Shell, options: FlowsOptions): Promise<ExitCode> {
  return withCoordinators(shell, options, async (coordinators) => {
    const instances = await coordinators.listInstances();
    const unknown = new Set(await unknownInstances(coordinators, instances, options));
    const onBehind = (reason: string): void => void unknown.add(`The list may be out of date: ${reason}`);
    const asked = options.address ?? (await clusterAddresses(coordinators));
    const pages = selectedPages(coordinators, asked, options, onBehind);
    const showsAddress = only(options.address) === undefined;
    const form = { limit: options.limit ?? 0, isIncomplete: () => unknown.size > 0, showsAddress };
    const count = await (options.json ? printJson(shell, pages) : printTable(shell, pages, form));
    const addresses =
      options.address && (count === 0 || showsAddress) ? await clusterAddresses(coordinators) : undefined;
    const warnings = unmatchable(options, { addresses, instances: instances.map(({ name }) => name) });
    for (const reason of [...warnings, ...unknown]) shell.terminal.note(reason);
    return count === 0 && unknown.size > 0 ? exitCodes.failed : exitCodes.done;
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
  onBehind: (reason: string) => void,
): AsyncGenerator<readonly Flow[], void> {
  const { limit = 0 } = options;
  const [owner, network] = [only(options.owner), only(options.peer)];
  const peer = network && isOneAddress(network) ? network.address : undefined;
  // Trackers select by one owner and one client. They can't apply the limit if more is left to select here.
  const isExact = !options.port && (owner || !options.owner) && (peer || !options.peer);
  const filter = { limit: isExact ? limit : 0, ...(owner && { owner }), ...(peer && { peer }) };
  const selectsEnds = endsSelector(options);
  const selects = (flow: Flow): boolean => allows(options.owner, flow.owner) && selectsEnds(flow.key);
  let left = limit || Number.POSITIVE_INFINITY;
  for (const address of addresses)
    for await (const page of coordinators.listFlows({ address, ...filter }, { onBehind })) {
      const selected = (isExact ? page : page.filter(selects)).slice(0, left);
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
  instances: readonly InstanceView[],
  options: FlowsOptions,
): Promise<readonly string[]> {
  const address = only(options.address);
  const [remaps, floating] = await Promise.all([
    coordinators.listRemaps({ ...(address && { address }), openOnly: true }),
    coordinators.listFloatingAddresses(),
  ]);
  const isAsked = (other: string): boolean => allows(options.address, other);
  const hosts = floating.filter((view) => isAsked(view.address)).flatMap((view) => view.hosts);
  const others = new Set([
    ...remaps.filter((remap) => isAsked(remap.address)).flatMap(({ source, target }) => [source, target]),
    ...hosts.map((host) => host.instance),
  ]);
  return instances
    .filter(({ name, addresses }) => (addresses.some(isAsked) || others.has(name)) && allows(options.owner, name))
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
  /** Known only after the last page. */
  readonly isIncomplete: () => boolean;
  readonly showsAddress: boolean;
}

async function printTable(
  { terminal, clock }: Shell,
  pages: AsyncIterable<readonly Flow[]>,
  { limit, isIncomplete, showsAddress }: TableForm,
): Promise<number> {
  const flows: Flow[] = [];
  for await (const page of pages) flows.push(...page);
  if (flows.length > 0 || !isIncomplete()) terminal.lines(flowTable(flows, clock.nowMs(), showsAddress));
  else terminal.lines([["The open connections are not known."]]);
  if (limit > 0 && flows.length >= limit) terminal.note(limitNote(limit));
  return flows.length;
}
