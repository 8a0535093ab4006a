/** The command `baton`, before any subcommand is registered. */
import { Command } from "commander";
import { version } from "../../src/runtime/version.ts";
import { withExamples } from "./examples.ts";

export function rootCommand(): Command {
  const program = new Command("baton")
    .description("Moves a public IP address from one machine to another while every open connection keeps working.")
    .version(version)
    .exitOverride()
    .showHelpAfterError("next: run the command with --help for its usage and examples");
  withExamples(program, [
    { command: "baton addresses", what: "list public addresses and their instances" },
    {
      command: "baton remap 203.0.113.10 --to vm-b --wait completed",
      what: "move an address, and wait until the old instance is free",
    },
    { command: "baton remaps", what: "list remaps" },
  ]);
  program.addHelpText(
    "after",
    "\nExit codes: 0 success, 1 failure, 2 wrong usage, 3 refused because of the cluster's state, 4 no leading coordinator reachable, 130 stopped by Ctrl-C.",
  );
  return program;
}
