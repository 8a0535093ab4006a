/** `baton addresses`: lists, adds, changes and removes public addresses. */

import type { Command } from "commander";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, addressArgument, type Host } from "../command.ts";
import { printListing } from "../empty-listing.ts";
import { exitCodes } from "../exit-code.ts";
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

export function registerAddresses(program: Command, host: Host): void {
  const { shell } = host;
  const { terminal } = shell;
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

  addCommand(group, {
    usage: "add",
    summary: "map a new public address to an instance",
    details: "Without --private, baton takes the first of the instance's private addresses that is free.",
    examples: [
      { command: "baton addresses add 203.0.113.10 --instance vm-a", what: "use the first free private address" },
      { command: "baton addresses add 203.0.113.10 --instance vm-a --private 10.77.0.11", what: "use 10.77.0.11" },
      { command: "baton addresses add 10.0.1.100 --instance vm-a --edge lan", what: "announce it on the LAN of vm-a" },
    ],
  })
    .argument("<address>", "public address", addressArgument)
    .requiredOption("--instance <name>", "instance to map the address to")
    .option("--private <address>", "private address of the instance to map the address to", addressArgument)
    .option(
      "--edge <name>",
      "what brings the packets: gateways (default), lan, routed, aws, hetzner, or another driver",
    )
    .option("--tunnel", "the network checks source addresses, as OpenStack does: use a tunnel for every remap")
    .action(
      action(host, (address: IpAddress, options: AddOptions) =>
        withCoordinators(shell, options, async (coordinators) => {
          const edge = { ...(options.edge && { edge: options.edge.toLowerCase() }), tunnel: options.tunnel === true };
          const view = await coordinators.addAddress(address, options.instance, options.private, edge);
          const through = view.edge === undefined ? "" : ` through edge ${view.edge.name}`;
          if (options.json) terminal.json(addressJson(view));
          else terminal.lines([[`${view.address} is mapped to ${view.instance} (${view.private})${through}`]]);
          for (const warning of view.warnings ?? []) terminal.note(`warning: ${warning}`);
          return exitCodes.done;
        }),
      ),
    );

  addSet(group, host);
  addTake(group, host);
  addRemove(group, host);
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
