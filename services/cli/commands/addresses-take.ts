/** `baton addresses take`: has the agent of this host take an address, without a coordinator. */
import { type Command, Option } from "commander";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { action, addGroup, addressArgument, type Host } from "../command.ts";
import type { TakeOptions } from "../edges/take.ts";

export function addTake(group: Command, host: Host): void {
  addGroup(group, {
    usage: "take",
    summary: "take a LAN address over on this host, without a coordinator",
    details:
      "Run it as root on the instance that is to get the address. " +
      "The agent first asks on the LAN who has the address, and refuses if a host answers.\n\n" +
      "When a coordinator leads again, it records the move. " +
      "If the address does not belong to the cluster, the coordinator removes it from this host.\n\n" +
      "The command has a second use with BGP. " +
      "After a reboot, a host announces an address that has standbys only when a coordinator confirms that no standby has taken it. " +
      "If no coordinator runs, this command lets the host announce the address.",
    examples: [{ command: "baton addresses take 10.0.1.100", what: "its holder and the coordinator are dead" }],
  })
    .argument("<address>", "public address", addressArgument)
    .option("--force", "take it even if a host answers for it; a holder with an agent then gives way")
    .option("--json", "print JSON: one object or list per line")
    .addOption(
      new Option("--directory <directory>", "use the configuration below this directory").env("BATON_DIRECTORY"),
    )
    .action(
      action(host, async (address: IpAddress, options: TakeOptions) =>
        (await import("../edges/take.ts")).take(host.shell, address, options),
      ),
    );
}
