/** `baton addresses rm`: removes a public address, and says how many connections that breaks. */
import type { Command } from "commander";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { counted } from "../../../src/core/api/units.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { action, addCommand, addressArgument, type Host, removeAliases } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { yesOption } from "../shared-options.ts";
import { type CommonOptions, type Shell, withCoordinators } from "../shell.ts";

interface RemoveOptions extends CommonOptions {
  readonly yes?: true;
}

/** The command must also work while the trackers are down. */
const countMs = 5_000;

export function addRemove(group: Command, host: Host): void {
  addCommand(group, {
    usage: "rm",
    summary: "remove a public address, which breaks its open connections",
    details:
      "The coordinator refuses this while a remap of the address is in progress. " +
      "If the address has open connections, baton asks you to confirm. Without a terminal, it acts at once, also without --yes.",
    exitCodes: "1 failed or not confirmed",
    examples: [{ command: "baton addresses rm 203.0.113.10", what: "stop forwarding packets for this address" }],
  })
    .aliases(removeAliases)
    .argument("<address>", "public address", addressArgument)
    .addOption(yesOption())
    .action(
      action(host, (address: IpAddress, options: RemoveOptions) =>
        withCoordinators(host.shell, options, (coordinators) => remove(host.shell, coordinators, address, options)),
      ),
    );
}

async function remove(
  shell: Shell,
  coordinators: BatonClient,
  address: IpAddress,
  options: RemoveOptions,
): Promise<ExitCode> {
  const { terminal, signal, clock } = shell;
  const open = await countOpen(coordinators, address, clock.timeout(countMs, signal)).catch(() => undefined);
  const connections = open === undefined ? "an unknown number of connections" : counted(open, "open connection");
  const asks = terminal.interactive && !options.yes && !options.json && (open ?? 0) > 0;
  if (asks && !(await terminal.confirm(`This breaks ${connections}. Remove ${address}?`, signal))) {
    terminal.note("The address was not removed.");
    return exitCodes.failed;
  }
  await coordinators.removeAddress(address);
  const effect = open === 0 ? "It had no open connections." : `That has broken ${connections}.`;
  if (options.json) terminal.json({ removed: address, ...(open !== undefined && { connections: open }) });
  else terminal.lines([[`${address} is no longer mapped. ${effect}`]]);
  return exitCodes.done;
}

/** Undefined if the trackers may lack some connections. */
async function countOpen(
  coordinators: BatonClient,
  address: IpAddress,
  signal: AbortSignal,
): Promise<number | undefined> {
  // A listing makes the agents that track on demand publish their connections.
  for await (const _page of coordinators.listFlows({ address, limit: 1 }, { signal })) break;
  const instances = await coordinators.listInstances({ signal });
  const { counts, complete } = await coordinators.countFlows(address, { signal });
  const isUnpublished = instances.some(
    (one) => one.addresses.includes(address) && (!one.connected || one.flowsUnknown),
  );
  return complete && !isUnpublished ? counts.reduce((sum, { flows }) => sum + flows, 0) : undefined;
}
