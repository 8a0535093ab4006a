/** `baton --help` and `baton --version`, which load no command. */
import { CommanderError } from "commander";
import { endAtClosedPipe } from "./process-end.ts";
import { rootCommand } from "./root-command.ts";

export function showOverview(flag: string): void {
  endAtClosedPipe();
  try {
    rootCommand().parse([flag], { from: "user" });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
  }
}
