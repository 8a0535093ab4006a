/** The check of the exported types, on two versions of a package in which each case is a module. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeAll, describe, expect, it } from "vitest";
import { faultsIn } from "../../../check/exports/baseline.ts";
import { incompatibleChanges } from "../../../check/exports/compare.ts";
import { describeExports } from "../../../check/exports/describe.ts";
import type { ExportedTypes } from "../../../check/exports/shape.ts";

/** In the source, `«old¦new»` is the change. */
const cases: readonly (readonly [what: string, source: string, found: RegExp | undefined])[] = [
  [
    "a removed function",
    "export const kept = 1; «export ¦»function gone() {}",
    /gone: removed: the export is missing$/,
  ],
  ["a removed type", "export const kept = 1; «export ¦»interface Gone {}", /Gone: removed: the export is missing$/],
  ["a class that is only a type", "class Made {} export «¦type »{ Made };", /Made: removed/],
  ["a removed method", "export class Shop { «buy¦private buy»() {} }", /^Shop\.buy: removed/],
  ["a removed option", "export function f(_: { a?: 1; «b?: 1¦» }) {}", /f\(_\)\.b: removed/],
  [
    "a removed overload",
    "export declare function f(a: 1): 1; «export declare function f(a: 2): 2;¦»",
    /f\(a\): narrowed/,
  ],
  [
    "a narrowed parameter of a method",
    "export class Door { #own = 1; open(_how: «string | ¦»number) { return this.#own; } }",
    /^Door\.open\(_how\): narrowed: a program may no longer pass string$/,
  ],
  ["a narrowed option", 'export function f(_: { mode?: "on"« | "off"¦» }) {}', /mode: narrowed: .* pass "off"$/],
  ["a parameter that becomes required", "export function f(_a«?¦»: number) {}", /f\(_a\): narrowed/],
  [
    "a further required parameter",
    "export function f(«¦_a: number») {}",
    /f\(_a\): narrowed: a program must now pass it$/,
  ],
  ["a further required option", "export function f(_: { a?: 1; «¦b: 1» }) {}", /f\(_\)\.b: narrowed/],
  ["a list that must be writable", "export function f(_: «readonly ¦»string[]) {}", /narrowed: .* ReadonlyArray/],
  [
    "a widened union in a result",
    'export type Code = "a" | "b"«¦ | "c"»; export declare function f(): Promise<{ errors: { code?: Code }[] }>;',
    /^Code: widened: a program may now get "c"$/,
  ],
  [
    "a further kind of event",
    'export declare function f(): AsyncIterable<{ kind: "a" } | { kind: "b" }«¦ | { kind: "c" }»>;',
    /widened: a program may now get \{ kind: "c" \}$/,
  ],
  [
    "a widened field of one kind of event",
    'export type Event = { kind: "a"; n: number } | { kind: "b"; n: number«¦ | null» };',
    /^Event\.n: widened: a program may now get null$/,
  ],
  ["a widened argument of a callback", "export function f(_: (n: number«¦ | string») => void) {}", /\(n\): widened/],
  [
    "a field of a result that becomes optional",
    "export declare const v: { a«¦?»: 1 };",
    /v\.a: widened: .* undefined$/,
  ],
  [
    "a word that a result loses",
    'export declare function f(): "a" | "b"« | "c"¦»;',
    /removed: the word "c" is missing$/,
  ],
  ["a change in a recursive type", "export interface Tree { next?: Tree; n: 1«¦ | 2» }", /^Tree\.n: widened/],
  [
    "a further export, field and optional parameter",
    "export declare function f(«¦a?: 1»): { a: 1; «¦b: 1» }; «¦export class New {}»",
    undefined,
  ],
  ["a further word of an option", 'export type Mode = "x" | "y"«¦ | "z"»; export function f(_: Mode) {}', undefined],
  ["a renamed inner type", "interface «One¦Two» { a: 1 } export declare const v: «One¦Two»;", undefined],
  ["a changed private part", "export class Safe { #«a¦b» = 1; private constructor(«¦_: 1») {} }", undefined],
];

function described(version: "$1" | "$2"): ExportedTypes {
  const root = mkdtempSync(join(tmpdir(), "baton-exports-"));
  try {
    mkdirSync(join(root, "src"));
    for (const [index, [, source]] of cases.entries())
      writeFileSync(join(root, `src/${index}.ts`), source.replace(/«(.*?)¦(.*?)»/g, version));
    const exports = Object.fromEntries(cases.map((_, index) => [`./${index}`, { types: `./dist/src/${index}.d.ts` }]));
    writeFileSync(join(root, "package.json"), JSON.stringify({ name: "sample", exports }));
    writeFileSync(join(root, "tsconfig.json"), JSON.stringify({ compilerOptions: { strict: true, lib: ["es2023"] } }));
    return JSON.parse(JSON.stringify(describeExports(root)));
  } finally {
    rmSync(root, { recursive: true });
  }
}

describe("the check of the exported types", () => {
  let before: ExportedTypes;
  let after: ExportedTypes;
  beforeAll(() => {
    [before, after] = [described("$1"), described("$2")];
  }, 60_000);

  it.each(cases.map(([what, , found], index) => [found ? "refuses" : "accepts", what, found, index] as const))(
    "%s %s",
    (_verdict, _what, found, index) => {
      const own = (table: ExportedTypes["types"]) =>
        Object.fromEntries(Object.entries(table).filter(([name]) => name.startsWith(`sample/${index} `)));
      const promised = { ...before, values: own(before.values), types: own(before.types) };
      expect({ ...promised.values, ...promised.types }).not.toEqual({});
      const faults = faultsIn(incompatibleChanges(promised, after), [], "");
      if (found === undefined) expect(faults).toEqual([]);
      else expect(faults).toContainEqual(expect.stringMatching(found));
      expect(incompatibleChanges(promised, before)).toEqual([]);
    },
  );

  it("accepts an exception only for its own change, and with its sentence on the upgrade page", () => {
    const change = { at: "Code", kind: "widened", detail: "more" } as const;
    const allowed = [{ at: "Code", kind: "widened", told: "`Code` has more values." }] as const;
    const page = "Read this. `Code` has\nmore values.";
    expect(faultsIn([change], allowed, page)).toEqual([]);
    expect(faultsIn([change, { ...change, kind: "removed" }], allowed, page)).toEqual(["Code: removed: more"]);
    expect(faultsIn([change], allowed, "")).toEqual([expect.stringContaining("docs/upgrading.md lacks the sentence")]);
    expect(faultsIn([], allowed, page)).toEqual([expect.stringContaining("remove its exception")]);
  });
});
