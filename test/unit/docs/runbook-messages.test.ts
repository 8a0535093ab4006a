/** Users search the runbook for the words that baton has printed. */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { pageAt } from "./pages.ts";

const withoutComments = (code: string) => code.replaceAll(/^\s*(?:\/?\*|\/\/).*$/gm, "");

it("the runbook quotes only messages that the source has", () => {
  const files = globSync("{src,services}/**/*.ts", { cwd: repositoryRoot });
  const source = files.map((file) => withoutComments(readFileSync(join(repositoryRoot, file), "utf8"))).join("\n");
  const [, table = ""] = /^## Messages$(.*?)^## /ms.exec(pageAt("docs/runbook.md").text) ?? [];
  const quotes = table.split("\n").flatMap((row) => row.split("|")[1]?.match(/"[^"]+"/g) ?? []);
  expect(quotes.length).toBeGreaterThan(10);
  expect(quotes.filter((quote) => !source.includes(quote.slice(1, -1)))).toEqual([]);
});
