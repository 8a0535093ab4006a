/** The blocks of docs/reference/commands.md: the help of each command. */
import type { Argument, Command, Option } from "commander";
import { optionGroupsOf } from "../../../services/cli/option-groups.ts";
import { buildProgram } from "../../../services/cli/program.ts";
import { services } from "../../../services/cli/services.ts";
import { createShell } from "../../../services/cli/shell.ts";
import { processTerminal } from "../../../services/cli/terminal.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { leavesOf } from "../../unit/docs/command-tree.ts";
import { type Blocks, code, header, row, sentence } from "../generated-blocks.ts";

/** The page explains these once, in its own words. */
const explainedByHand = ["--json", "--endpoint", "--yes", "--help"];

/** A command's section only names the options that it has in common with this other command, which comes earlier on the page. */
const models: Readonly<Record<string, string>> = {
  "baton resume": "baton drain",
  "baton floating add": "baton floating init",
  "baton floating wait": "baton drain",
  "baton floating drain": "baton drain",
  "baton evacuate": "baton remap",
  "baton gateway": "baton agent",
  "baton coordinator": "baton agent",
  "baton tracker": "baton agent",
};

/** A longer list is printed in the groups of the help. */
const ungroupedMax = 10;

type Commands = ReadonlyMap<string, Command>;

export async function commandBlocks(): Promise<Blocks> {
  const shell = createShell(processTerminal({}), {}, systemClock, new AbortController().signal);
  const leaves = leavesOf(await buildProgram({ shell, finish: () => {}, handOver: () => {} }), ["baton"]);
  const commands: Commands = new Map(leaves);
  const asking = leaves.filter(([, { options }]) => options.some(({ long }) => long === "--yes"));
  return {
    ...Object.fromEntries(leaves.map(([name, command]) => [name, () => sectionOf(name, command, commands)])),
    "commands that ask": () => asking.map(([name]) => `- ${code(name)}`),
    "shared options": () => sharedTable(commands),
  };
}

/** Options of many commands, which have one table at the end of the page. */
function isShared({ flags }: Option): boolean {
  return /^--(?:directory |nats <list>)/.test(flags);
}

function sharedTable(commands: Commands): readonly string[] {
  const rows = new Map<string, { readonly option: Option; readonly names: string[] }>();
  for (const [name, { options }] of commands)
    for (const option of options.filter(isShared)) {
      const names = rows.get(rowOf(option))?.names ?? [];
      rows.set(rowOf(option), { option, names: [...names, name] });
    }
  return [
    ...header("option", "commands", "meaning"),
    ...[...rows.values()]
      .sort((a, b) => a.option.name().localeCompare(b.option.name(), "en"))
      .map(({ option, names }) => row([code(option.flags), shortList(names, commands), meaningOf(option)])),
  ];
}

/** Names a group in place of its commands if the list has all of them. */
function shortList(names: readonly string[], commands: Commands): string {
  const words = names.map((name) => {
    const group = name.split(" ").slice(0, 2).join(" ");
    const members = [...commands.keys()].filter((other) => other.startsWith(`${group} `));
    const isWhole = members.length > 0 && members.every((member) => names.includes(member));
    return (isWhole ? group : name).replace("baton ", "");
  });
  return [...new Set(words)].map(code).join(", ");
}

function sectionOf(name: string, command: Command, commands: Commands): readonly string[] {
  const modelName = models[name] ?? "";
  const model = commands.get(modelName);
  const isBorrowed = (option: Option): boolean =>
    model?.options.some((other) => rowOf(other) === rowOf(option)) === true;
  const isListed = (option: Option): boolean => !explainedByHand.includes(option.long ?? "") && !isShared(option);
  const borrowed = command
    .createHelp()
    .visibleOptions(command)
    .filter((option) => isListed(option) && isBorrowed(option))
    .map(({ long = "" }) => code(long));
  // The page on services has the exit codes of all four.
  const exitCodes = services.some((service) => `baton ${service.name}` === name) ? [] : exitCodesOf(command);
  const paragraphs = [
    [`### ${code(titleOf(name, command))}`],
    [marked(sentence(command.description()))],
    ...tablesOf(command, (option) => isListed(option) && !isBorrowed(option)),
    model === undefined ? [] : [`Like ${linkTo(modelName, model)}, it also takes ${borrowed.join(", ")}.`],
    exitCodes.map(([number = "", ...words]) => `- Exit code ${number}: ${marked(words.join(" "))}.`),
  ];
  return paragraphs.filter((lines) => lines.length > 0).flatMap((lines, index) => (index > 0 ? ["", ...lines] : lines));
}

function tablesOf(command: Command, isPrinted: (option: Option) => boolean): readonly (readonly string[])[] {
  const table = (title: string, rows: readonly string[]): readonly string[] =>
    rows.length === 0 ? [] : [...header(title, "meaning"), ...rows];
  const ofArguments = command.registeredArguments.map((argument) => row([code(wordOf(argument)), meaningOf(argument)]));
  const groups = [...optionGroupsOf(command)].map(
    ([heading, options]) => [heading, options.filter(isPrinted).map(rowOf)] as const,
  );
  const all = groups.flatMap(([, rows]) => rows);
  if (all.length <= ungroupedMax) return [table("argument or option", [...ofArguments, ...all])];
  return [table("argument", ofArguments), ...groups.map(([heading, rows]) => table(heading, rows))];
}

const rowOf = (option: Option): string => row([code(option.flags), meaningOf(option)]);
const titleOf = (name: string, command: Command): string =>
  [name, ...command.registeredArguments.map(wordOf)].join(" ");

function linkTo(name: string, command: Command): string {
  const anchor = titleOf(name, command).replaceAll(/[^\w -]/g, "");
  return `[${code(name)}](#${anchor.replaceAll(" ", "-")})`;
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
