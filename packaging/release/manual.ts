/** Makes a manual page of each command from its help. */
import type { Command } from "commander";
import { optionGroupsOf } from "../../services/cli/option-groups.ts";
import { buildProgram } from "../../services/cli/program.ts";
import { createShell } from "../../services/cli/shell.ts";
import { processTerminal } from "../../services/cli/terminal.ts";
import { systemClock } from "../../src/runtime/clock.ts";

export async function allCommands(): Promise<Command> {
  const shell = createShell(processTerminal({}), {}, systemClock, AbortSignal.abort());
  return await buildProgram({ shell, finish: () => {}, handOver: () => {} });
}

/** Returns the name and the roff text of each page. */
export function manualPages(command: Command, version: string): [string, string][] {
  return [
    [nameOf(command), page(command, version)],
    ...childrenOf(command).flatMap((child) => manualPages(child, version)),
  ];
}

function nameOf(command: Command): string {
  return command.parent === null ? command.name() : `${nameOf(command.parent)}-${command.name()}`;
}

function childrenOf(command: Command): Command[] {
  return command
    .createHelp()
    .visibleCommands(command)
    .filter((child) => child.name() !== "help");
}

function page(command: Command, version: string): string {
  const help = command.createHelp();
  const summary = command.summary() || command.description();
  const { examples, notes } = addedHelp(command);
  const groups = optionGroupsOf(command);
  const sections: Record<string, readonly string[]> = {
    NAME: [`${escaped(nameOf(command))} \\- ${escaped(summary)}`],
    SYNOPSIS: [escaped(help.commandUsage(command))],
    DESCRIPTION: [...new Set([command.description() || summary, ...notes])].map(paragraph),
    ARGUMENTS: help
      .visibleArguments(command)
      .map((each) => item(help.argumentTerm(each), help.argumentDescription(each))),
    OPTIONS: [...groups].flatMap(([heading, options]) => [
      ...(groups.size > 1 ? [`.SS ${escaped(heading)}`] : []),
      ...options.map((each) => item(help.optionTerm(each), help.optionDescription(each))),
    ]),
    COMMANDS: childrenOf(command).map((child) => item(`${nameOf(child)}(1)`, help.subcommandDescription(child))),
    EXAMPLES: examples.map(([typed = "", what = ""]) => item(typed, what)),
    "SEE ALSO": [escaped(command.parent === null ? "/usr/lib/baton/README.md" : `${nameOf(command.parent)}(1)`)],
  };
  const body = Object.entries(sections).flatMap(([title, lines]) =>
    lines.length > 0 ? [`.SH ${title}`, ...lines] : [],
  );
  return `${[`.TH ${nameOf(command).toUpperCase()} 1 "" "baton ${version}"`, ".nh", ".ad l", ...body].join("\n")}\n`;
}

/** What the help prints beside its standard text. */
function addedHelp(command: Command): { examples: string[][]; notes: string[] } {
  let text = "";
  command.configureOutput({
    writeOut: (piece) => {
      text += piece;
    },
    getOutHasColors: () => false,
  });
  command.outputHelp();
  const paragraphs = text.replace(command.helpInformation(), "\n\n").trim().split(/\n\n+/);
  const isExamples = (each: string): boolean => /^(?:Examples|Start .*):\n/.test(each);
  const lines = paragraphs.filter(isExamples).flatMap((each) => each.split("\n").slice(1));
  return {
    examples: lines.map((line) => line.trim().split(/ {2,}/)),
    notes: paragraphs.filter((each) => each !== "" && !isExamples(each)),
  };
}

const paragraph = (text: string): string => `.PP\n${escaped(text)}`;
const item = (term: string, text: string): string => `.TP\n\\fB${escaped(term)}\\fR\n${escaped(text)}`;

/** roff would print other characters for these, which a shell does not accept. */
const literals: Readonly<Record<string, string>> = {
  "\\": "\\e",
  "-": "\\-",
  "'": "\\(aq",
  "`": "\\(ga",
  "~": "\\(ti",
};

function escaped(text: string): string {
  return text.replace(/[\\\-'`~]/g, (character) => literals[character] ?? character).replace(/^\./gm, "\\&.");
}
