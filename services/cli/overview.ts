/** `baton --help` and `baton --version`, which load no command. */
import { CommanderError } from "commander";
import { catalogue, type Listed } from "./catalogue.ts";
import { labPrograms } from "./commands/lab.ts";
import { endAtClosedPipe } from "./process-end.ts";
import { rootCommand } from "./root-command.ts";
import { services } from "./services.ts";

export function showOverview(flag: string): void {
  const listed: readonly (Listed & { readonly name: string })[] = [
    ...Object.entries(catalogue).map(([name, entry]) => ({ name, ...entry })),
    ...services.map(({ name, summary }) => ({ name, summary, takes: "[options]" })),
    ...labPrograms,
  ];
  endAtClosedPipe();
  const program = rootCommand();
  for (const { name, takes, summary } of listed)
    program.command(takes === undefined ? name : `${name} ${takes}`).summary(summary);
  try {
    program.parse([flag], { from: "user" });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
  }
}
