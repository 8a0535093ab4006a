/** `baton addresses add`: maps new public addresses to an instance. */
import type { Command } from "commander";
import { type IpAddress, parsePrefix, prefixContains } from "../../../src/core/flow/address.ts";
import { shortList } from "../../../src/core/maintenance/many-addresses.ts";
import { callForEach } from "../address-calls.ts";
import { addressesInRanges, addressListArgument, asRanges } from "../address-list.ts";
import { action, addCommand, addressArgument, type Host } from "../command.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { type OptionGroups, withOptionGroups } from "../option-groups.ts";
import { addressJson } from "../render/inventory.ts";
import { type CommonOptions, type Shell, withCoordinators } from "../shell.ts";

interface AddOptions extends CommonOptions {
  readonly instance: string;
  readonly private?: IpAddress;
  readonly edge?: string;
  readonly tunnel?: true;
  readonly force?: true;
}

const addGroups: OptionGroups = {
  "Common options": ["--instance", "--edge"],
  "Special networks": ["--private", "--tunnel", "--force"],
};

export function addAdd(group: Command, host: Host): void {
  const adding = addCommand(group, {
    usage: "add",
    summary: "map new public addresses to an instance",
    details:
      "Without --private, baton takes the first of the instance's private addresses that is free. " +
      "One command takes up to 4,096 addresses. If some fail, it adds the others, names the failures, and exits with code 1.\n\n" +
      "The command writes its progress to standard error. If it adds only some addresses, as after Ctrl-C, it prints the command that removes them.",
    examples: [
      { command: "baton addresses add 203.0.113.10 --instance vm-a", what: "use the first free private address" },
      { command: "baton addresses add 203.0.113.10 --instance vm-a --private 10.77.0.11", what: "use 10.77.0.11" },
      { command: "baton addresses add 10.0.1.100 --instance vm-a --edge lan", what: "announce it on the LAN of vm-a" },
      { command: "baton addresses add 10.0.1.100-10.0.1.150 --instance vm-a --edge lan", what: "add 51 addresses" },
    ],
  })
    .argument("<address...>", "public addresses, or ranges like 10.0.1.100-10.0.1.150", addressListArgument)
    .requiredOption("--instance <name>", "instance to map the address to")
    .option("--private <address>", "private address of the instance to map the address to", addressArgument)
    .option(
      "--edge <name>",
      "what brings the packets: gateways (default), lan, routed, aws, hetzner, or another driver",
    )
    .option("--tunnel", "the network checks source addresses, as OpenStack does: use a tunnel for every remap")
    .option("--force", "with --edge lan, add a range although it is outside the networks of the instance")
    .action(
      action(host, (addresses: readonly IpAddress[], options: AddOptions, { args }: Command) =>
        add(host.shell, addresses, addressesInRanges(args), options),
      ),
    );
  withOptionGroups(adding, addGroups);
}

/** @param ranged those of the addresses that ranges have given */
async function add(
  shell: Shell,
  addresses: readonly IpAddress[],
  ranged: readonly IpAddress[],
  options: AddOptions,
): Promise<ExitCode> {
  const { terminal } = shell;
  if (options.private !== undefined && addresses.length > 1)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      "--private is for one public address",
      "leave it out, or add each address with a command of its own",
    );
  await refuseOutsideNetworks(shell, ranged, options);
  const edge = { ...(options.edge && { edge: options.edge.toLowerCase() }), tunnel: options.tunnel === true };
  return await callForEach(shell, options, addresses, {
    participle: "added",
    undo: "baton addresses rm",
    call: (coordinators, address) => coordinators.addAddress(address, options.instance, options.private, edge),
    show(views) {
      for (const view of views) {
        const through = view.edge === undefined ? "" : ` through edge ${view.edge.name}`;
        if (options.json) terminal.json(addressJson(view));
        else terminal.lines([[`${view.address} is mapped to ${view.instance} (${view.private})${through}`]]);
      }
      for (const warning of new Set(views.flatMap(({ warnings = [] }) => warnings)))
        terminal.note(`warning: ${warning}`);
    },
  });
}

/**
 * Only on a LAN does an address need a network of its host. The leader warns of a single address outside them, and so it
 * does of each address if its version tells no networks.
 */
async function refuseOutsideNetworks(shell: Shell, ranged: readonly IpAddress[], options: AddOptions): Promise<void> {
  if (ranged.length === 0 || options.force || options.edge?.toLowerCase() !== "lan") return;
  const instances = await withCoordinators(shell, options, (coordinators) => coordinators.listInstances());
  const networks = instances.find(({ name }) => name === options.instance.trim())?.networks;
  if (networks === undefined) return;
  const prefixes = networks.flatMap((network) => parsePrefix(network) ?? []);
  const outside = ranged.filter((address) => !prefixes.some((prefix) => prefixContains(prefix, address)));
  if (outside.length > 0)
    throw new CommandFailed(
      exitCodes.refused,
      `no network of ${options.instance} (${shortList(networks)}) contains ${shortList(asRanges(outside))}, so no address was added`,
      "correct the range. If a router sends these addresses to the LAN, add --force",
    );
}
