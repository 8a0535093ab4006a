/** A group with a default subcommand would take a mistyped name for an argument of that subcommand. */
import { Command } from "commander";
import { catalogue } from "./catalogue.ts";

export function refuseUnknownSubcommand(group: Command, chosen: Command): void {
  const [word] = group.args;
  if (word === undefined || word.startsWith("-") || [chosen.name(), ...chosen.aliases()].includes(word)) return;
  const names = group.commands.map((command) => command.name());
  const elsewhere = Object.hasOwn(catalogue, word) ? `(Did you mean baton ${word}?)\n` : "";
  // A group without a default makes the parser print its own error, with the most similar names.
  const strict = new Command()
    .copyInheritedSettings(group)
    .showHelpAfterError(`${elsewhere}next: the commands of baton ${group.name()} are ${names.join(", ")}`);
  for (const command of group.commands) strict.command(command.name()).aliases(command.aliases());
  strict.parse([word], { from: "user" });
}
