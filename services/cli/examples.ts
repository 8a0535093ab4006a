/** The examples at the end of a help text. */
import type { Command } from "commander";

export interface Example {
  readonly command: string;
  readonly what: string;
}

export function withExamples(command: Command, examples: readonly Example[]): Command {
  const width = Math.max(...examples.map((example) => example.command.length));
  const lines = examples.map((example) => `  ${example.command.padEnd(width)}  ${example.what}`);
  return command.addHelpText("after", `\nExamples:\n${lines.join("\n")}`);
}
