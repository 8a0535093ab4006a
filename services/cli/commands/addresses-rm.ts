/** `baton addresses rm`: removes public addresses, and says how many connections that breaks. */
import type { Command } from "commander";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { counted, formatCount } from "../../../src/core/api/units.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { callForEach } from "../address-calls.ts";
import { addressListArgument } from "../address-list.ts";
import { action, addCommand, type Host, removeAliases } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { yesOption } from "../shared-options.ts";
import { type CommonOptions, type Shell, withCoordinators } from "../shell.ts";

interface RemoveOptions extends CommonOptions {
  readonly yes?: true;
}

/** Open connections by address. An address is absent if the trackers may lack some of its connections. */
type OpenCounts = ReadonlyMap<IpAddress, number>;

/** The command must also work while the trackers are down. */
const countMs = 5_000;
const listingsAtOnceMax = 16;

export function addRemove(group: Command, host: Host): void {
  addCommand(group, {
    usage: "rm",
    summary: "remove public addresses, which breaks their open connections",
    details:
      "The coordinator refuses this while a remap of the address is in progress. " +
      "If an address has open connections, baton asks you to confirm. Without a terminal, it acts at once, also without --yes.\n\n" +
      "One command takes up to 4,096 addresses. If some fail, it removes the others, names the failures, and exits with code 1.",
    exitCodes: "1 failed or not confirmed",
    examples: [
      { command: "baton addresses rm 203.0.113.10", what: "stop forwarding packets for this address" },
      { command: "baton addresses rm 10.0.1.100-10.0.1.150", what: "remove 51 addresses" },
    ],
  })
    .aliases(removeAliases)
    .argument("<address...>", "public addresses, or ranges like 10.0.1.100-10.0.1.150", addressListArgument)
    .addOption(yesOption())
    .action(
      action(host, (addresses: readonly IpAddress[], options: RemoveOptions) => remove(host.shell, addresses, options)),
    );
}

async function remove(shell: Shell, addresses: readonly IpAddress[], options: RemoveOptions): Promise<ExitCode> {
  const { terminal, signal, clock } = shell;
  const open: OpenCounts = await withCoordinators(shell, options, (coordinators) =>
    countOpen(coordinators, addresses, clock.timeout(countMs, signal)).catch(() => new Map()),
  );
  signal.throwIfAborted();
  const question = terminal.interactive && !options.yes && !options.json ? questionOf(addresses, open) : undefined;
  if (question !== undefined && !(await terminal.confirm(question, signal))) {
    terminal.note(addresses.length === 1 ? "The address was not removed." : "No address was removed.");
    return exitCodes.failed;
  }
  return await callForEach(shell, options, addresses, {
    participle: "removed",
    call: (coordinators, address) => coordinators.removeAddress(address).then(() => address),
    show(removed) {
      for (const address of removed) {
        const count = open.get(address);
        const effect = count === 0 ? "It had no open connections." : `That has broken ${connectionsText(count)}.`;
        if (options.json) terminal.json({ removed: address, ...(count !== undefined && { connections: count }) });
        else terminal.lines([[`${address} is no longer mapped. ${effect}`]]);
      }
    },
  });
}

/** Undefined if the command need not ask. A range may have a typing error, so an unknown number is then a reason to ask. */
function questionOf(addresses: readonly IpAddress[], open: OpenCounts): string | undefined {
  const isSingle = addresses.length === 1;
  const total = open.size === addresses.length ? [...open.values()].reduce((sum, count) => sum + count, 0) : undefined;
  if (total === 0 || (total === undefined && isSingle)) return undefined;
  const subject = isSingle ? addresses[0] : `${formatCount(addresses.length)} addresses`;
  return `This breaks ${connectionsText(total)}. Remove ${subject}?`;
}

function connectionsText(count: number | undefined): string {
  return count === undefined ? "an unknown number of connections" : counted(count, "open connection");
}

async function countOpen(
  coordinators: BatonClient,
  addresses: readonly IpAddress[],
  signal: AbortSignal,
): Promise<OpenCounts> {
  const open = new Map(addresses.map((address) => [address, 0]));
  const mapped = (await coordinators.listInstances({ signal })).flatMap((instance) => instance.addresses);
  const unlisted = mapped.filter((address) => open.has(address)).values();
  // A listing makes the agents that track on demand publish the connections of its address.
  const list = async (): Promise<void> => {
    for (const address of unlisted)
      for await (const _page of coordinators.listFlows({ address, limit: 1 }, { signal })) break;
  };
  await Promise.all(Array.from({ length: listingsAtOnceMax }, list));
  const instances = await coordinators.listInstances({ signal });
  const { counts, complete } = await coordinators.countFlows(addresses.length === 1 ? addresses[0] : "", { signal });
  if (!complete) return new Map();
  for (const { address, flows } of counts) {
    const sum = open.get(address);
    if (sum !== undefined) open.set(address, sum + flows);
  }
  for (const instance of instances.filter(({ connected, flowsUnknown }) => !connected || flowsUnknown))
    for (const address of instance.addresses) open.delete(address);
  return open;
}
