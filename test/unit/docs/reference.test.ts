/** The reference pages of commands, settings and metrics agree with the code. */
import { describe, expect, it } from "vitest";
import { helpGroups } from "../../../services/cli/root-command.ts";
import { withBlocks } from "../../check/generated-blocks.ts";
import { referencePages } from "../../check/reference/pages.ts";
import { pageAt } from "./pages.ts";

describe.each(referencePages)("%s", (path, blocks) => {
  const { text } = pageAt(path);

  it("is up to date", async () => {
    expect(text, "run  npm run generate").toBe(withBlocks(text, await blocks()));
  });

  it("has a meaning in every row", () => {
    expect(text.split("\n").filter((line) => /\| +\|$/.test(line))).toEqual([]);
  });
});

it.each(Object.entries(helpGroups))("the page of commands has the help's group %s", (title, rows) => {
  const sections = pageAt("docs/reference/commands.md").text.split(/^## /m);
  const section = sections.find((text) => text.startsWith(`${title}\n`)) ?? "";
  const names = [...section.matchAll(/^### `baton ([\w-]+)/gm)].map(([, name]) => name);
  expect([...new Set(names)].join(", ")).toBe(Object.keys(rows).join(", "));
});

it("each command that asks for confirmation says what it does without a terminal", () => {
  const { text } = pageAt("docs/reference/commands.md");
  const blockOf = (name: string): string =>
    text.split(`<!-- generated: ${name} -->`)[1]?.split("<!-- end -->")[0] ?? "";
  const asking = (blockOf("commands that ask").match(/baton [\w -]+/g) ?? []).map(blockOf);
  expect(asking).not.toEqual([]);
  expect(asking.filter((block) => !block.includes("Without a terminal"))).toEqual([]);
});
