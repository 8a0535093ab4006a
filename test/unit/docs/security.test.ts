/** The tables of docs/internals/security.md are those that the code decides by. */
import { expect, it } from "vitest";
import { withAccessTables } from "../../check/access.ts";
import { pageAt } from "./pages.ts";

it("docs/internals/security.md has the current tables of roles: run  npm run invariants", () => {
  const { text } = pageAt("docs/internals/security.md");
  expect(text).toBe(withAccessTables(text));
});
