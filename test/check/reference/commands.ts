/** The blocks of docs/reference/commands.md: the help of each command. */
import type { Argument, Command, Option } from "commander";
import { buildProgram } from "../../../services/cli/program.ts";
import { createShell } from "../../../services/cli/shell.ts";
import { processTerminal } from "../../../services/cli/terminal.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { leavesOf } from "../../unit/docs/command-tree.ts";
import { type Blocks, code, header, row, sentence } from "../generated-blocks.ts";

/** The page explains these once. */
const commonOptions = ["--json", "--endpoint"];

export async function commandBlocks(): Promise<Blocks> {
  const shell = createShell(processTerminal({}), {}, systemClock, new AbortController().signal);
  const commands = leavesOf(await buildProgram({ shell, finish: () => {}, handOver: () => {} }), ["baton"]);
  const asking = commands.filter(([, { options }]) => options.some(({ long }) => long === "--yes"));
  return {
    ...Object.fromEntries(commands.map(([name, command]) => [name, () => sectionOf(name, command)])),
    "commands that ask": () => asking.map(([name]) => `- ${code(name)}`),
  };
}

function sectionOf(name: string, command: Command): readonly string[] {
  const { registeredArguments, options } = command;
  const own = options.filter(({ long = "", hidden }) => !hidden && !commonOptions.includes(long));
  const rows = [
    ...registeredArguments.map((argument) => row([code(wordOf(argument)), meaningOf(argument)])),
    ...own.map((option) => row([code(option.flags), meaningOf(option)])),
  ];
  const exitCodes = exitCodesOf(command).map(
    ([number = "", ...words]) => `- Exit code ${number}: ${marked(words.join(" "))}.`,
  );
  return [
    `### ${code([name, ...registeredArguments.map(wordOf)].join(" "))}`,
    "",
    marked(sentence(command.description())),
    ...(rows.length === 0 ? [] : ["", ...header("argument or option", "meaning"), ...rows]),
    ...(exitCodes.length === 0 ? [] : ["", ...exitCodes]),
  ];
}

function wordOf(argument: Argument): string {
  const word = argument.variadic ? `${argument.name()}...` : argument.name();
  return argument.required ? `<${word}>` : `[${word}]`;
}

function meaningOf(input: Argument | Option): string {
  const { description, argChoices, defaultValue } = input;
  const [, what = description, named] = /^(.*) \(default: (.*)\)$/.exec(description) ?? [];
  const fallback =
    named ?? input.defaultValueDescription ?? (defaultValue === undefined ? undefined : code(String(defaultValue)));
  const parts = [
    what,
    argChoices && `Values: ${argChoices.map(code).join(", ")}`,
    fallback && `Default: ${fallback}`,
    "envVar" in input && input.envVar && `The variable ${code(input.envVar)} sets it too`,
    "mandatory" in input && input.mandatory && "Required",
  ];
  return parts.flatMap((part) => (part ? marked(sentence(part)) : [])).join(" ");
}

/** The words of each exit code that the help names. The first word is the number. */
function exitCodesOf(command: Command): readonly (readonly string[])[] {
  let help = "";
  command.configureOutput({ writeOut: (part) => (help += part) }).outputHelp();
  const all = /^Exit codes: (.*)\.$/m.exec(help)?.[1];
  return all?.split(/, (?=\d+ )/).map((one) => one.split(" ")) ?? [];
}

/** Marks options with their common values, variables and URLs as code. */
function marked(text: string): string {
  return text.replaceAll(
    /`[^`]*`|--[a-z-]+(?: (?:completed|keep|client|cut)\b)?|\$[A-Z_]+|https:\/\/[^\s,]+/g,
    (found) => (found.startsWith("`") ? found : code(found)),
  );
}
