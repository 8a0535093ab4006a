/** The command `baton`, before any subcommand is registered. */
import { Command } from "commander";
import { version } from "../../src/runtime/version.ts";

export function rootCommand(): Command {
  return new Command("baton")
    .description("Moves a public IP address from one machine to another while every open connection keeps working.")
    .version(version)
    .exitOverride()
    .showHelpAfterError("next: run the command with --help for its usage and examples");
}
