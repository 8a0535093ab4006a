/** The upgrade page shows the list by which the test of the released libraries excuses a difference. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { differencesTable } from "../../system/released-libraries/differences.ts";

it("the upgrade page lists each intended difference of the libraries, and no other (B12)", () => {
  const page = readFileSync(join(repositoryRoot, "docs/upgrading.md"), "utf8");
  const table = /^#+ Values that the libraries read differently$[^|]*((?:^\|.*\n)+)/m.exec(page)?.[1];
  expect(table?.trim()).toBe(differencesTable());
});
