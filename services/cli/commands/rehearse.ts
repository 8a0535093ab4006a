/** `baton rehearse`: tests with a spare address whether the network keeps connections through a remap. */

import type { Command } from "commander";
import { ports } from "../../../src/core/api/ports.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { catalogue } from "../catalogue.ts";
import { action, addGroup, addressArgument, durationArgument, type Host, integerArgument } from "../command.ts";
import type { RehearseOptions } from "../edges/rehearse.ts";

export function registerRehearse(program: Command, host: Host): void {
  addGroup(program, {
    usage: "rehearse",
    summary: catalogue.rehearse.summary,
    details:
      "First set rehearsalPort in the agents' configuration, so that they answer test connections. " +
      "Run the command on any host that reaches the address as clients do. " +
      "While it waits, move the address with `baton remap` in another terminal.",
    exitCodes: "0 all were kept, 1 some broke or the address did not move, 4 no agent answers",
    examples: [{ command: "baton rehearse 203.0.113.11", what: "then remap that address in another terminal" }],
  })
    .argument("<address>", "a public address without clients", addressArgument)
    .option("--port <port>", "the agents' rehearsalPort", integerArgument(65_535), ports.rehearsal)
    .option("--timeout <duration>", "how long to wait for the remap (default: 10m)", durationArgument)
    .option("--hold <duration>", "how long to use the connections after the move (default: 15s)", durationArgument)
    .option("--return", "then wait for a remap back to the source, and check again")
    .option("--json", "print JSON")
    .action(
      action(host, async (address: IpAddress, options: RehearseOptions) =>
        (await import("../edges/rehearse.ts")).rehearse(host.shell, address, options),
      ),
    );
}
