/**
 * Makes copies of a module of the product, each with its own variables and with some imports replaced. So a module that uses the
 * system's clock and files can run once for each simulated process. No line of its code changes, so released versions work too.
 */
import { readFile } from "node:fs/promises";
import { stripTypeScriptTypes } from "node:module";
import { basename } from "node:path";

type Exports = Readonly<Record<string, unknown>>;

/** Each key is the name of a package, of a module of Node.js or of a file. Its value replaces all exports of that module. */
export type Replacements = Readonly<Record<string, Exports>>;

const namedImport = /^import \{([^}]*)\} from "([^"]+)";/gm;
const namedExport = /^export (?=(?:async function|function|class|const) (\w+))/gm;

/** `path`: below src. The module may have only named imports, and only exports of declarations. */
export async function copierOf<T>(path: string): Promise<(replacements: Replacements) => T> {
  const url = new URL(`../../../../src/${path}`, import.meta.url);
  const source = stripTypeScriptTypes(await readFile(url, "utf8"));
  const imports: { readonly name: string; readonly from: string; readonly original: Exports }[] = [];
  for (const [, names = "", specifier = ""] of source.matchAll(namedImport)) {
    const isFile = specifier.startsWith(".");
    const original = await import(isFile ? new URL(specifier, url).href : specifier);
    for (const name of names.match(/\w+/g) ?? [])
      imports.push({ name, from: isFile ? basename(specifier) : specifier, original });
  }
  const exported = Array.from(source.matchAll(namedExport), ([, name]) => name);
  const body = `"use strict"; ${source.replace(namedImport, "").replace(namedExport, "")}\nreturn { ${exported} };`;
  const evaluate = new Function(...imports.map(({ name }) => name), body);
  return (replacements) =>
    evaluate(
      ...imports.map(({ name, from, original }) => {
        const exports = replacements[from] ?? original;
        if (!(name in exports)) throw new Error(`${path} imports ${name}, which the simulated ${from} lacks`);
        return exports[name];
      }),
    );
}
