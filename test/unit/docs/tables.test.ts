/** Tables in the documents stay readable. */
import { expect, it } from "vitest";
import { cellsOf, pages, proseOf } from "./pages.ts";

const cellCharactersMax = 400;

/** Without the targets of links and the marks of code, which a reader does not see. */
const shown = (cell: string): string => cell.replaceAll(/\[([^\]]*)\]\([^)]*\)/g, "$1").replaceAll("`", "");

it(`no table cell shows more than ${cellCharactersMax} characters`, () => {
  const cells = pages.flatMap((page) =>
    proseOf(page)
      .split("\n")
      .flatMap((line, index) =>
        (line.trimStart().startsWith("|") ? cellsOf(line) : []).map((cell) => ({
          at: `${page.path}:${index + 1}`,
          characters: shown(cell).length,
        })),
      ),
  );
  expect(cells).not.toEqual([]);
  expect(cells.filter(({ characters }) => characters > cellCharactersMax)).toEqual([]);
});
