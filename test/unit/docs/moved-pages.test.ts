/** Released programs and packaged files name pages by their paths, so those paths must still lead somewhere. */
import { dirname, join } from "node:path";
import { expect, it } from "vitest";
import { type Page, pages, pointers, proseOf } from "./pages.ts";

const named =
  `by-hand cluster configuration containers drivers edges floating high-availability installing kubernetes logs
  metrics remaps requirements runbook security services shards upgrading internals/failures internals/shards
  reference/configuration reference/events reference/metrics reference/remap-behaviour reference/services`
    .split(/\s+/)
    .map((name) => `docs/${name}.md`);

const pathsOf = (files: readonly Page[]): string[] => files.map(({ path }) => path);
const targetsOf = (page: Page): string[] =>
  [...proseOf(page).matchAll(/\]\(([^)#\s]+)/g)].map(([, target = ""]) => join(dirname(page.path), target));

it("every page that a release names still exists, or a pointer stands in its place", () => {
  const present = pathsOf([...pages, ...pointers]);
  expect(named.filter((path) => !present.includes(path))).toEqual([]);
});

it("a pointer stands only at a path that a release names", () => {
  expect(pathsOf(pointers).filter((path) => !named.includes(path))).toEqual([]);
});

it.each(pointers)("the pointer $path is one line that leads to a page", (pointer) => {
  expect(pointer.text).toMatch(/^.+\]\(.+\n$/);
  expect(pathsOf(pages)).toEqual(expect.arrayContaining(targetsOf(pointer)));
});

it("no page links to a pointer", () => {
  const links = pages.flatMap((page) => targetsOf(page).map((target) => ({ from: page.path, target })));
  expect(links.filter(({ target }) => pathsOf(pointers).includes(target))).toEqual([]);
});
