/** Reads the YAML of a configuration in time that grows with its size, whatever it contains. */
import { type Document, isMap, isScalar, type LineCounter, parseDocument, visit } from "yaml";

export interface YamlFault {
  readonly offset: number;
  readonly message: string;
}

export type ReadYaml =
  | { readonly ok: true; readonly document: Document; readonly value: unknown }
  | { readonly ok: false; readonly faults: readonly YamlFault[] };

/** Maximum number of values that aliases stand for. No configuration needs any. */
const aliasesMax = 100;

export function readYaml(text: string, lineCounter?: LineCounter): ReadYaml {
  try {
    // The library's own search for repeated keys compares each key with every other.
    const options = { prettyErrors: false, uniqueKeys: false, logLevel: "error" } as const;
    const document = parseDocument(text, { ...options, ...(lineCounter && { lineCounter }) });
    const faults = [
      ...document.errors.map(({ pos, code, message }) => ({
        offset: pos[0],
        message: code === "MULTIPLE_DOCS" ? "a second document begins here: remove the line" : `not YAML: ${message}`,
      })),
      ...repeatedKeys(document),
    ];
    if (faults.length > 0) return { ok: false, faults };
    const value: unknown = document.toJS({ maxAliasCount: aliasesMax });
    // Throws if an alias lies within its own anchor.
    JSON.stringify(value);
    return { ok: true, document, value };
  } catch (error) {
    const message =
      error instanceof RangeError
        ? "the lists and maps are nested too deeply"
        : `an alias (*NAME) has no anchor, lies within it, or repeats more than ${aliasesMax} values: write the values out`;
    return { ok: false, faults: [{ offset: 0, message }] };
  }
}

function repeatedKeys(document: Document): YamlFault[] {
  const faults: YamlFault[] = [];
  visit(document, (_, node) => {
    if (!isMap(node)) return;
    const seen = new Set<unknown>();
    for (const { key } of node.items) {
      if (!isScalar(key)) continue;
      if (seen.has(key.value))
        faults.push({ offset: key.range?.[0] ?? 0, message: "not YAML: Map keys must be unique" });
      seen.add(key.value);
    }
  });
  return faults;
}
