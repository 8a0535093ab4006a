/** Users' pages describe the present version. Notes on earlier ones are in the changelog and on the upgrade page. */
import { expect, it } from "vitest";
import { pageAt, pages, proseOf } from "./pages.ts";

const exempt = ["docs/upgrading.md", "docs/reference/older-versions.md"];
const usersPage = /^(?:README|docs\/(?!internals\/).+)\.md$/;
/** Not a part of an IP address or of a file's name. */
const version = /(?<![\w.-])\d+\.\d+\.\d+(?!\.?\w)/g;

it("no other page for users names a release of baton", () => {
  const headings = pageAt("CHANGELOG.md").text.match(/^## .*/gm) ?? [];
  const releases: string[] = headings.flatMap((heading) => heading.match(version) ?? []);
  expect(releases).toContain("0.5.0");
  const named = pages
    .filter(({ path }) => usersPage.test(path) && !exempt.includes(path))
    .flatMap((page) =>
      (proseOf(page).match(version) ?? [])
        .filter((found) => releases.includes(found))
        .map((found) => `${page.path}: ${found}`),
    );
  expect(named, "move the note to docs/upgrading.md").toEqual([]);
});
