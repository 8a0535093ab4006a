/** Checks that the libraries' types stay compatible with those that were last promised. CONTRIBUTING.md says when they change. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../files.ts";
import { incompatibleChanges, type TypeChange } from "./compare.ts";
import { describeExports } from "./describe.ts";
import { type Exception, exceptions } from "./exceptions.ts";
import type { ExportedTypes } from "./shape.ts";

const baseline = join(import.meta.dirname, "golden/baseline.json");

/** Each type gets a line, so that a difference shows which have changed. */
export function writeBaseline(root: string): void {
  const tables = Object.entries(describeExports(root)).map(([table, entries]) => {
    const lines = Object.entries(entries).map((entry) => `    ${entry.map((part) => JSON.stringify(part)).join(": ")}`);
    return `  "${table}": {\n${lines.join(",\n")}\n  }`;
  });
  writeFileSync(baseline, `{\n${tables.join(",\n")}\n}\n`);
}

export function exportFaults(): readonly string[] {
  const promised: ExportedTypes = JSON.parse(readFileSync(baseline, "utf8"));
  const changes = incompatibleChanges(promised, describeExports(repositoryRoot));
  return faultsIn(changes, exceptions, readFileSync(join(repositoryRoot, "docs/upgrading.md"), "utf8"));
}

/** A change needs an exception. An exception needs a change, and its sentence on the page. */
export function faultsIn(
  changes: readonly TypeChange[],
  allowed: readonly Exception[],
  page: string,
): readonly string[] {
  const covers = (exception: Exception, { at, kind }: TypeChange): boolean =>
    exception.at === at && exception.kind === kind;
  const unlisted = changes.filter((change) => !allowed.some((exception) => covers(exception, change)));
  const unused = allowed.filter((exception) => !changes.some((change) => covers(exception, change)));
  const untold = allowed.filter(({ told }) => !page.replace(/\s+/g, " ").includes(told));
  return [
    ...unlisted.map(({ at, kind, detail }) => `${at}: ${kind}: ${detail}`),
    ...unused.map(({ at, kind }) => `${at}: not ${kind} since the baseline, so remove its exception`),
    ...untold.map(({ at, told }) => `${at}: docs/upgrading.md lacks the sentence of its exception: ${told}`),
  ];
}
