/** Messages and documents of released versions name pages by their paths, so those paths must still lead somewhere. */
import { dirname, join } from "node:path";
import { expect, it } from "vitest";
import { type Page, pages, pointers, proseOf } from "./pages.ts";

const released = `README aws backup by-hand channels clients cluster commands configuration console containers drivers
  edges endpoints events failover fleet floating-details floating gateways glossary gradual hetzner
  high-availability installing invariants kubernetes lab lan members metrics movers openstack
  performance protocols remaps routed runbook security services shards simulation status tracking
  translated tutorial-cluster tutorial-pair upgrading`.split(/\s+/);

const pathsOf = (files: readonly Page[]): string[] => files.map(({ path }) => path);
const targetsOf = (page: Page): string[] =>
  [...proseOf(page).matchAll(/\]\(([^)#\s]+)/g)].map(([, target = ""]) => join(dirname(page.path), target));

it("every page of a release still exists, or a pointer stands in its place", () => {
  const present = pathsOf([...pages, ...pointers]);
  expect(released.filter((name) => !present.includes(`docs/${name}.md`))).toEqual([]);
});

it.each(pointers)("the pointer $path is one line that leads to a page", (pointer) => {
  expect(pointer.text).toMatch(/^.+\]\(.+\n$/);
  expect(pathsOf(pages)).toEqual(expect.arrayContaining(targetsOf(pointer)));
});

it("no page links to a pointer", () => {
  const links = pages.flatMap((page) => targetsOf(page).map((target) => ({ from: page.path, target })));
  expect(links.filter(({ target }) => pathsOf(pointers).includes(target))).toEqual([]);
});
