/** `baton addresses`: lists, adds, changes and removes public addresses. */

import type { Command } from "commander";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { callForEach } from "../address-calls.ts";
import { addressListArgument } from "../address-list.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, addressArgument, type Host } from "../command.ts";
import { printListing } from "../empty-listing.ts";
import { type ExitCode, exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { type OptionGroups, withOptionGroups } from "../option-groups.ts";
import { addressJson, addressTable, floatingJson, floatingTable } from "../render/inventory.ts";
import { type CommonOptions, type Shell, withCoordinators } from "../shell.ts";
import { addRemove } from "./addresses-rm.ts";
import { addSet } from "./addresses-set.ts";
import { addTake } from "./addresses-take.ts";

interface ListOptions extends CommonOptions {
  readonly instance?: string;
  readonly floating?: true;
}

interface AddOptions extends CommonOptions {
  readonly instance: string;
  readonly private?: IpAddress;
  readonly edge?: string;
  readonly tunnel?: true;
}

const addGroups: OptionGroups = {
  "Common options": ["--instance", "--edge"],
  "Special networks": ["--private", "--tunnel"],
};

export function registerAddresses(program: Command, host: Host): void {
  const { shell } = host;
  const group = addGroup(program, {
    usage: "addresses",
    summary: catalogue.addresses.summary,
    examples: [
      { command: "baton addresses", what: "list all public addresses" },
      { command: "baton addresses add 203.0.113.10 --instance vm-a", what: "map a new address to vm-a" },
    ],
  });

  addCommand(
    group,
    {
      usage: "list",
      summary: "list the public addresses and the instances that they are mapped to",
      details:
        "Floating addresses follow in a table of their own. With --json, they appear only if you add --floating.",
      examples: [
        { command: "baton addresses list --json", what: "print the mapped addresses as JSON" },
        { command: "baton addresses list --floating --json", what: "print the floating addresses as JSON" },
      ],
    },
    { isDefault: true },
  )
    .option("--instance <name>", "only addresses of this instance")
    .option("--floating", "only floating addresses, with their holders and the connections that are left")
    .action(
      action(host, (options: ListOptions) =>
        withCoordinators(shell, options, async (coordinators) => {
          await list(shell, coordinators, options);
          return exitCodes.done;
        }),
      ),
    );

  const adding = addCommand(group, {
    usage: "add",
    summary: "map new public addresses to an instance",
    details:
      "Without --private, baton takes the first of the instance's private addresses that is free. " +
      "One command takes up to 4,096 addresses. If some fail, it adds the others, names the failures, and exits with code 1.",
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
    .action(action(host, (addresses: readonly IpAddress[], options: AddOptions) => add(shell, addresses, options)));
  withOptionGroups(adding, addGroups);

  addSet(group, host);
  addTake(group, host);
  addRemove(group, host);
}

async function add(shell: Shell, addresses: readonly IpAddress[], options: AddOptions): Promise<ExitCode> {
  const { terminal } = shell;
  if (options.private !== undefined && addresses.length > 1)
    throw new CommandFailed(
      exitCodes.wrongUsage,
      "--private is for one public address",
      "leave it out, or add each address with a command of its own",
    );
  const edge = { ...(options.edge && { edge: options.edge.toLowerCase() }), tunnel: options.tunnel === true };
  return await withCoordinators(shell, options, (coordinators) =>
    callForEach(shell, addresses, {
      call: (address) => coordinators.addAddress(address, options.instance, options.private, edge),
      show(views) {
        for (const view of views) {
          const through = view.edge === undefined ? "" : ` through edge ${view.edge.name}`;
          if (options.json) terminal.json(addressJson(view));
          else terminal.lines([[`${view.address} is mapped to ${view.instance} (${view.private})${through}`]]);
        }
        for (const warning of new Set(views.flatMap(({ warnings = [] }) => warnings)))
          terminal.note(`warning: ${warning}`);
      },
    }),
  );
}

/** Programs expect a mapping in each entry of the JSON, so it never mixes the two kinds. */
async function list(shell: Shell, coordinators: BatonClient, options: ListOptions): Promise<void> {
  const filter = options.instance === undefined ? {} : { instance: options.instance };
  const mapped = options.floating ? [] : await coordinators.listAddresses(filter);
  const floating = options.json && !options.floating ? [] : await coordinators.listFloatingAddresses(filter);
  await printListing(shell, coordinators, options, {
    isEmpty: mapped.length + floating.length === 0,
    json: () => (options.floating ? floating.map(floatingJson) : mapped.map(addressJson)),
    lines() {
      if (floating.length === 0 && !options.floating) return addressTable(mapped);
      return [...(mapped.length === 0 ? [] : [...addressTable(mapped), [""]]), ...floatingTable(floating)];
    },
  });
}
