/** `baton edges`: tests and runs the drivers that move addresses at a provider. */

import type { Command } from "commander";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { catalogue } from "../catalogue.ts";
import { action, addGroup, addressArgument, type Host } from "../command.ts";
import type { TestOptions } from "../edges/test.ts";

export function registerEdges(program: Command, host: Host): void {
  const group = addGroup(program, {
    usage: "edges",
    summary: catalogue.edges.summary,
    examples: [{ command: "baton edges test aws 203.0.113.10", what: "check the driver and its credentials" }],
  });

  addGroup(group, {
    usage: "test",
    summary: "check a driver, the program that moves addresses at a provider",
    details:
      "The command calls the driver as a coordinator would, and checks its answers. " +
      "It moves the address only if you give --to.\n\n" +
      "Run it as root on a control host. " +
      "The driver runs with the same rights as the coordinator's systemd unit, unless you give --config.",
    exitCodes: "0 all checks passed, 1 one has failed",
    examples: [
      { command: "baton edges test aws 203.0.113.10", what: "check the driver and its credentials" },
      { command: "baton edges test aws 203.0.113.11 --to 10.0.1.12", what: "also move a spare address there and back" },
    ],
  })
    .argument("<name>", "name of the driver")
    .argument("[address]", "an address that the provider has", addressArgument)
    .option(
      "--to <private>",
      "move the address to this private address and back, which breaks its connections",
      addressArgument,
    )
    .option("--config <file>", "the coordinator's configuration (default: /etc/baton/coordinator.yaml)")
    .option("--json", "print JSON: one object per check")
    .action(
      action(host, async (name: string, address: IpAddress | undefined, options: TestOptions) =>
        (await import("../edges/test.ts")).testDriver(host.shell, name.toLowerCase(), address, options),
      ),
    );

  addGroup(group, {
    usage: "run",
    summary: "call a driver that comes with baton, as coordinators do",
    details: "The request is JSON on standard input.",
    examples: [{ command: "baton edges run aws locate", what: 'reads {"address":"203.0.113.10"}' }],
  })
    .argument("<name>", "the driver: aws or hetzner")
    .argument("<verb>", "what to do: locate or move")
    .action(
      action(host, async (name: string, verb: string) =>
        (await import("../edges/run.ts")).runDriver(host.shell, name, verb),
      ),
    );
}
