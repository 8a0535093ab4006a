/** `baton edges` and `baton rehearse`: try a network before an address with clients moves on it. */
import type { Command } from "commander";
import { ports } from "../../../src/core/api/ports.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { catalogue } from "../catalogue.ts";
import { action, addGroup, addressArgument, durationArgument, type Host, integerArgument } from "../command.ts";
import type { RehearseOptions } from "../edges/rehearse.ts";
import type { TestOptions } from "../edges/test.ts";

export function registerEdges(program: Command, host: Host): void {
  const group = addGroup(program, {
    usage: "edges",
    summary: catalogue.edges.summary,
    examples: [{ command: "baton edges test aws 203.0.113.10", what: "check the driver and its credentials" }],
  });

  addGroup(group, {
    usage: "test",
    summary: "check a driver against the contract",
    details: "Run it on a control host. Without --to it moves nothing.",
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
    .argument("<name>", "aws or hetzner")
    .argument("<verb>", "locate or move")
    .action(
      action(host, async (name: string, verb: string) =>
        (await import("../edges/run.ts")).runDriver(host.shell, name, verb),
      ),
    );

  registerRehearse(program, host);
}

function registerRehearse(program: Command, host: Host): void {
  addGroup(program, {
    usage: "rehearse",
    summary: catalogue.rehearse.summary,
    details: "Run it on any machine that reaches the address as clients do. The agents need the setting rehearsalPort.",
    exitCodes: "0 all were kept, 1 some broke or the address did not move, 4 no agent answers",
    examples: [{ command: "baton rehearse 203.0.113.11", what: "then remap that address in another terminal" }],
  })
    .argument("<address>", "a public address without clients", addressArgument)
    .option("--port <port>", "the agents' rehearsalPort", integerArgument(65_535), ports.rehearsal)
    .option("--timeout <duration>", "how long to wait for the remap (default: 10m)", durationArgument)
    .option("--hold <duration>", "how long to use the connections after the move (default: 15s)", durationArgument)
    .option("--json", "print JSON")
    .action(
      action(host, async (address: IpAddress, options: RehearseOptions) =>
        (await import("../edges/rehearse.ts")).rehearse(host.shell, address, options),
      ),
    );
}
