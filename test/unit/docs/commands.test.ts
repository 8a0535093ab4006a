/** docs/reference/commands.md lists every command of `baton` with its arguments and options. */
import type { Command, Option } from "commander";
import { describe, expect, it } from "vitest";
import { buildProgram } from "../../../services/cli/program.ts";
import { helpGroups } from "../../../services/cli/root-command.ts";
import { createShell } from "../../../services/cli/shell.ts";
import { processTerminal } from "../../../services/cli/terminal.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { leavesOf } from "./command-tree.ts";
import { codeIn, pageAt, rowsBelow } from "./pages.ts";

const page = pageAt("docs/reference/commands.md");
const shell = createShell(processTerminal({}), {}, systemClock, new AbortController().signal);
const program = await buildProgram({ shell, finish: () => {}, handOver: () => {} });
const commonFlags = rowsBelow(page, "Common options").map(([flags]) => codeIn(flags));

function usageOf(name: string, { registeredArguments }: Command): string {
  const words = registeredArguments.map((argument) => {
    const word = argument.variadic ? `${argument.name()}...` : argument.name();
    return argument.required ? `<${word}>` : `[${word}]`;
  });
  return [name, ...words].join(" ");
}

const commands = leavesOf(program, ["baton"]).map(([name, command]) => [usageOf(name, command), command] as const);
const headings = [...page.text.matchAll(/^### `(baton [^`]+)`$/gm)].map(([, usage]) => usage);

/** The choices and the default of an option, which the table must contain. */
function valuesOf({ argChoices = [], defaultValue }: Option): string[] {
  return [...argChoices, ...(typeof defaultValue === "string" ? [defaultValue] : [])];
}

/** The headings of the tables that several commands share. */
const sharedTables: Readonly<Record<string, readonly string[]>> = {
  "Floating addresses": ["floating"],
  "Policy options": ["remap", "evacuate"],
  "Members of a cluster": ["init", "join", "hosting", "backup", "restore", "reconnect"],
  "Services and tools": ["agent", "gateway", "coordinator", "tracker"],
};

function tablesOf(usage: string): string[] {
  const shared = Object.entries(sharedTables).filter(([, names]) => names.includes(usage.split(" ")[1] ?? ""));
  const inherited = usage === "baton floating init [address]" ? ["`baton floating add [address]`"] : [];
  return [`\`${usage}\``, ...inherited, ...shared.map(([heading]) => heading)];
}

describe("docs/reference/commands.md", () => {
  it.each(Object.entries(helpGroups))("has the help's group %s", (title, rows) => {
    const section = page.text.split(/^## /m).find((text) => text.startsWith(`${title}\n`)) ?? "";
    const names = [...section.matchAll(/^### `baton ([\w-]+)/gm)].map(([, name]) => name);
    expect([...new Set(names)].join(", ")).toBe(Object.keys(rows).join(", "));
  });

  it("has a heading for every command, and no other", () => {
    expect(headings.toSorted()).toEqual(commands.map(([usage]) => usage).toSorted());
  });

  it.each(["remap", "remaps cut", "remaps abort", "remaps release"])(
    "says, as the help does, that `baton %s` asks nobody without a terminal",
    (name) => {
      const [, command] = leavesOf(program, []).find(([leaf]) => leaf === name) ?? [];
      const help = command?.helpInformation().replaceAll(/\s+/g, " ");
      expect(help).toMatch(/Without a terminal, it \w+ at once, also without --yes/);
      expect(/Without a terminal they act at once[^#]*?\n\n/.exec(page.text)?.[0]).toContain(
        `${name.split(" ").at(-1)}\``,
      );
    },
  );

  it.each(commands)("has a row for every option of %s, with choices and default", (usage, command) => {
    const own = command.options.filter(({ flags }) => !commonFlags.includes(flags));
    const rows = new Map(
      tablesOf(usage)
        .flatMap((heading) => rowsBelow(page, heading))
        .map(([flags, meaning = ""]) => [codeIn(flags), meaning]),
    );
    expect([...rows.keys()].toSorted()).toEqual(own.map(({ flags }) => flags).toSorted());
    for (const option of own)
      for (const value of valuesOf(option)) expect(rows.get(option.flags), option.flags).toContain(`\`${value}\``);
  });
});
