/** The command tree, in the form that completion scripts need. */
import type { Command } from "commander";
import type { ValueKind } from "./values.ts";

/** The first arguments of commands, and the options, whose values baton looks up while the user types. */
export const lookUps: readonly (readonly [ValueKind, places: readonly string[]])[] = [
  ["address", ["addresses take", "rehearse", "cluster buckets", "remaps list --address"]],
  ["address...", ["remap", "addresses set", "addresses rm"]],
  ["floating", ["floating rm"]],
  ["floating...", ["floating wait"]],
  ["any-address...", ["flows"]],
  ["instance", ["drain", "resume", "evacuate", "instances rm", "instances cordon", "instances uncordon"]],
  ["instance", ["remap --to", "addresses list --instance", "addresses add --instance", "flows --owner"]],
  ["instance...", ["drain --to", "evacuate --to", "addresses set --standby"]],
  ["gateway", ["gateways rm"]],
  ["edge", ["addresses add --edge"]],
  ["driver", ["edges test"]],
  ["remap", ["show", "watch", "abort", "cut", "release", "deadline", "share"].map((name) => `remaps ${name}`)],
  ["evacuation", ["evacuations show", "evacuations watch", "evacuations stop"]],
];

function lookUpAt(...words: readonly string[]): ValueKind | undefined {
  return lookUps.find(([, places]) => places.includes(words.join(" ")))?.[0];
}

export interface CompletionNode {
  /** Words after "baton", separated by single spaces; empty for the program itself. */
  readonly path: string;
  readonly subcommands: readonly Word[];
  readonly options: readonly CompletionOption[];
  /** Allowed values of the first argument, if they are a fixed list. */
  readonly choices: readonly string[];
  readonly lookUp: ValueKind | undefined;
}

export interface Word {
  readonly name: string;
  readonly summary: string;
}

export interface CompletionOption {
  /** Includes the dashes. */
  readonly flag: string;
  readonly summary: string;
  readonly takesValue: boolean;
  readonly choices: readonly string[];
  readonly lookUp: ValueKind | undefined;
  /** The value is a file name. */
  readonly file: boolean;
}

/** Returns the program, followed by every command below it. */
export function describeTree(program: Command): CompletionNode[] {
  return describe(program, []);
}

function describe(command: Command, path: readonly string[]): CompletionNode[] {
  const help = command.createHelp();
  const subcommands = help.visibleCommands(command).filter((child) => child.name() !== "help");
  const node: CompletionNode = {
    path: path.join(" "),
    subcommands: subcommands.map((child) => ({ name: child.name(), summary: child.summary() })),
    options: help.visibleOptions(command).map((option) => ({
      flag: option.long ?? option.short ?? "",
      summary: option.description,
      takesValue: option.required || option.optional,
      choices: option.argChoices ?? [],
      lookUp: lookUpAt(...path, option.long ?? ""),
      file: option.flags.includes("<file>"),
    })),
    choices: command.registeredArguments[0]?.argChoices ?? [],
    lookUp: lookUpAt(...path),
  };
  return [node, ...subcommands.flatMap((child) => describe(child, [...path, child.name()]))];
}
