/** A reader who follows a page can compare what the commands print. */
import { expect, it } from "vitest";
import { outputsOf } from "./documented-commands.ts";
import { pages } from "./pages.ts";

const taskPages = pages.filter(({ path }) => /^docs\/(?:installing\.md|(?:tutorials|setup|operations)\/)/.test(path));

it.each(taskPages)("$path shows the output of a command", (page) => {
  expect(outputsOf(page)).not.toEqual([]);
});
