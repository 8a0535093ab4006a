/** `baton addresses`: lists, adds, changes and removes public addresses. */

import type { Command } from "commander";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { catalogue } from "../catalogue.ts";
import { action, addCommand, addGroup, type Host } from "../command.ts";
import { printListing } from "../empty-listing.ts";
import { exitCodes } from "../exit-code.ts";
import { addressJson, addressTable, floatingJson, floatingTable } from "../render/inventory.ts";
import { type CommonOptions, type Shell, withCoordinators } from "../shell.ts";
import { addAdd } from "./addresses-add.ts";
import { addRemove } from "./addresses-rm.ts";
import { addSet } from "./addresses-set.ts";
import { addTake } from "./addresses-take.ts";

interface ListOptions extends CommonOptions {
  readonly instance?: string;
  readonly floating?: true;
}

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

  addAdd(group, host);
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
