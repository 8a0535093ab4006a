/**
 * docs/internals/invariants.md: which tests cite which invariant of SPEC.md.
 * Pure: check.ts and write-invariants.ts pass the files.
 *
 * A test cites an invariant in its name or in a comment: "(R4, D13)", "(SPEC H1 to H6)", "SPEC O1 and O3".
 */
import type { SourceFile } from "./layers.ts";

interface Section {
  readonly heading: string;
  readonly ids: readonly string[];
}

export interface InvariantReport {
  /** Text of docs/internals/invariants.md. */
  readonly page: string;
  /** Citations of numbers that SPEC.md does not have: path and number. */
  readonly unknown: readonly string[];
  /** A message for each invariant that has neither a test in CI nor an exception, and for each needless exception. */
  readonly gaps: readonly string[];
}

/** By the number of an invariant: what CI's machine lacks to test it, such as "a kernel with IPVS". */
type Exceptions = Readonly<Record<string, string>>;

const ciExceptions: Exceptions = {};

const runsInCi = (path: string): boolean =>
  /^test\/(?:(?:unit|property|simulation|system)\/|containers\/[^/]+$)/.test(path);

/** The tests of this check contain citations only as examples. */
const isTest = ({ path }: SourceFile): boolean => path.endsWith(".test.ts") && !path.startsWith("test/unit/check/");

const id = "[A-Z]\\d{1,2}";
const citation = new RegExp(`(?:\\(|SPEC(?:\\.md)? |invariants? )(${id}(?:(?:, and |, | and | to )${id})*)\\b`, "g");

export function reportInvariants(
  spec: string,
  files: readonly SourceFile[],
  exceptions: Exceptions = ciExceptions,
): InvariantReport {
  const sections = sectionsOf(spec);
  const ids = new Set(sections.flatMap((section) => section.ids));
  const letters = new Set([...ids].map((name) => name.charAt(0)));
  const tests = new Map([...ids].map((name) => [name, new Set<string>()]));
  const unknown = new Set<string>();
  for (const { path, text } of files.filter(isTest))
    for (const cited of citationsIn(text)) {
      if (ids.has(cited)) tests.get(cited)?.add(path);
      else if (letters.has(cited.charAt(0))) unknown.add(`${path}: ${cited}`);
    }
  return { page: pageOf(sections, tests), unknown: [...unknown], gaps: gapsOf(tests, exceptions) };
}

function gapsOf(tests: ReadonlyMap<string, ReadonlySet<string>>, exceptions: Exceptions): string[] {
  const outsideCi = [...tests].filter(([, paths]) => ![...paths].some(runsInCi)).map(([name]) => name);
  const table = "ciExceptions in test/check/invariants.ts";
  return [
    ...outsideCi
      .filter((name) => !exceptions[name] || tests.get(name)?.size === 0)
      .map(
        (name) =>
          `CI runs no test for ${name}: add one, or test it in the soak and add what the machine lacks to ${table}`,
      ),
    ...Object.keys(exceptions)
      .filter((name) => !outsideCi.includes(name))
      .map((name) => `${name} needs no exception: remove it from ${table}`),
  ];
}

function sectionsOf(spec: string): Section[] {
  return spec
    .split(/^## /m)
    .slice(1)
    .map((part) => ({
      heading: part.slice(0, part.indexOf("\n")),
      ids: [...part.matchAll(/^- \*\*([A-Z]\d+)\*\* /gm)].map(([, name = ""]) => name),
    }))
    .filter(({ ids }) => ids.length > 0);
}

function citationsIn(text: string): string[] {
  return [...text.matchAll(citation)].flatMap(([, list = ""]) =>
    list.split(/, and |, | and /).flatMap((part) => {
      const [first = "", last = first] = part.split(" to ");
      return range(first, last);
    }),
  );
}

/** H1 to H3: H1, H2, H3. */
function range(first: string, last: string): string[] {
  const [from, to] = [Number(first.slice(1)), Number(last.slice(1))];
  return Array.from({ length: Math.max(0, to - from) + 1 }, (_, index) => `${first.charAt(0)}${from + index}`);
}

function pageOf(sections: readonly Section[], tests: ReadonlyMap<string, ReadonlySet<string>>): string {
  const untested = [...tests].filter(([, paths]) => paths.size === 0).map(([name]) => name);
  const link = (path: string): string =>
    `[${path
      .replace(/^test\/(\w+\/)(?:.*\/)?(.*)\.test\.ts$/, "$1$2")
      .replace("system/", "")
      .replace("/", ": ")}](../../${path})`;
  const row = (name: string): string =>
    `| ${name} | ${[...(tests.get(name) ?? [])].toSorted().map(link).join("<br>") || "**none**"} |`;
  return [
    "# Invariants and their tests",
    "",
    "`npm run invariants` writes this page from [SPEC.md](../../SPEC.md) and from the tests that cite its numbers. A name without a kind is a system test.",
    "",
    untested.length === 0 ? "Every invariant is cited by a test." : `Not cited by any test: ${untested.join(", ")}.`,
    ...sections.flatMap(({ heading, ids }) => [
      "",
      `## ${heading}`,
      "",
      "| invariant | tests |",
      "| --- | --- |",
      ...ids.map(row),
    ]),
    "",
  ].join("\n");
}
