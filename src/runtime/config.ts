/**
 * Configuration of a service: a YAML file, overridden by environment variables and validated by a schema.
 *
 * Each error states the file with line and column, the setting, the expected value and the found one.
 */
import { type Document, isMap, isScalar, LineCounter, stringify } from "yaml";
import { z } from "zod";
import { type EnvOverride, envOverrides } from "./config-env.ts";
import { InvalidConfigFile, readConfigText } from "./config-file.ts";
import { findLookalikes } from "./config-text.ts";
import { readYaml } from "./config-yaml.ts";

export type LoadedConfig<T> =
  | { readonly ok: true; readonly value: T }
  /** One line for each error. */
  | { readonly ok: false; readonly errors: readonly string[] };

type Path = readonly PropertyKey[];

const foundCharactersMax = 60;
/** Further errors are only counted. */
const errorsMax = 30;

/** Names of settings whose values must not be printed. `seeds` is not among them: gossip seeds are addresses. */
const secretName = /password|secret|token|credential|seed$|keys?$/i;
/** The credentials in nats://user:password@host. */
const userInUrl = /\/\/[^/@]+@/;
const hidden = "(hidden)";

export function loadConfig<T>(schema: z.ZodType<T>, file: string, env: NodeJS.ProcessEnv): LoadedConfig<T> {
  const text = tryConfigText(file);
  if (!text.ok) return { ok: false, errors: [text.error] };
  return parseConfig(schema, { file, text: text.value, env });
}

/** Whether the file has this setting at its top level. False if it can't be read. */
export function hasSetting(file: string, name: string): boolean {
  const text = tryConfigText(file);
  const yaml = text.ok ? readYaml(text.value) : undefined;
  return yaml?.ok === true && yaml.document.has(name) === true;
}

/** Like {@link loadConfig}, for a text that was already read. */
export function parseConfig<T>(
  schema: z.ZodType<T>,
  source: { readonly file: string; readonly text: string; readonly env: NodeJS.ProcessEnv },
): LoadedConfig<T> {
  const lines = new LineCounter();
  const yaml = readYaml(source.text, lines);
  const at = (offset: number): string => {
    const { line, col } = lines.linePos(offset);
    return `${source.file}:${line}:${col}`;
  };
  // A wrong character can cause errors in later lines, so it is reported first.
  const refuse = <Fault>(faults: readonly Fault[], explain: (fault: Fault) => string): LoadedConfig<T> => {
    const causes = findLookalikes(source.text).map(({ offset, message }) => `${at(offset)}: ${message}`);
    const more = faults.length > errorsMax ? [`${source.file}: ${faults.length - errorsMax} more errors`] : [];
    return { ok: false, errors: [...causes, ...faults.slice(0, errorsMax).map(explain), ...more].map(printable) };
  };
  if (!yaml.ok) return refuse(yaml.faults, ({ offset, message }) => `${at(offset)}: ${message}`);
  const { document } = yaml;
  if (document.contents !== null && !isMap(document.contents))
    return refuse([yaml.value], (value) => `${at(0)}: expected a map of settings, found ${show(value, [])}`);

  const overrides = envOverrides(schema, source.env);
  const settings: unknown = yaml.value ?? {};
  for (const override of overrides) setAt(settings, override.path, override.value);
  const result = parseTolerantly(schema, settings);
  if (result.success) return { ok: true, value: result.data };
  const place = (path: Path): string => overridden(path, overrides) ?? at(offsetOf(document, path));
  return refuse(
    result.error.issues.flatMap(faultsOf),
    ({ path, text }) => `${place(path)}: ${pathText(path)}: ${text}`,
  );
}

/** Accepts values whose meaning is clear, although they have another form: `level: INFO`, `fastPath: no`, `shards: "32"`. */
function parseTolerantly<T>(schema: z.ZodType<T>, settings: unknown) {
  const result = schema.safeParse(settings, { reportInput: true });
  if (result.success) return result;
  let changed = false;
  for (const issue of result.error.issues) {
    const meant = typeof issue.input === "string" ? meantBy(issue.input.trim().toLowerCase(), issue) : undefined;
    if (meant === undefined) continue;
    setAt(settings, issue.path.map(String), meant);
    changed = true;
  }
  return changed ? schema.safeParse(settings, { reportInput: true }) : result;
}

export const truthWords: ReadonlyMap<string, boolean> = new Map([
  ...["true", "yes", "on"].map((word) => [word, true] as const),
  ...["false", "no", "off"].map((word) => [word, false] as const),
]);

/** The value that the setting accepts and that this text means; undefined if there is none. */
function meantBy(text: string, issue: z.core.$ZodIssue): unknown {
  if (issue.code === "invalid_value") return issue.values.find((value) => String(value).toLowerCase() === text);
  if (issue.code !== "invalid_type") return undefined;
  if (issue.expected === "boolean") return truthWords.get(text);
  return issue.expected === "number" && /^(-?\d+(\.\d+)?|0x[\da-f]+)$/.test(text) ? Number(text) : undefined;
}

/** Keys and values may contain line ends and a terminal's escape codes. */
function printable(text: string): string {
  return text.replace(/\p{Cc}/gu, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** Prints the configuration as a file that can be loaded again, without its secrets. */
export function printConfig<T>(schema: z.ZodType<T>, value: T): string {
  return stringify(z.encode(schema, value), (key, setting: unknown) => {
    if (secretName.test(String(key)) && !isEmpty(setting)) return hidden;
    return typeof setting === "string" ? setting.replace(userInUrl, `//${hidden}@`) : setting;
  });
}

/** An empty setting contains no secret. Printing it as it is keeps the file loadable. */
function isEmpty(setting: unknown): boolean {
  return setting === undefined || (Array.isArray(setting) && setting.length === 0);
}

/** Creates missing sections on the path. A section that is not a map is left unchanged: the schema reports it. */
function setAt(target: unknown, [head, ...rest]: readonly string[], value: unknown): void {
  if (head === undefined || typeof target !== "object" || target === null) return;
  const record = target as Record<string, unknown>;
  if (rest.length === 0) record[head] = value;
  else {
    record[head] ??= {};
    setAt(record[head], rest, value);
  }
}

function tryConfigText(file: string): { ok: true; value: string } | { ok: false; error: string } {
  try {
    return { ok: true, value: readConfigText(file) };
  } catch (error) {
    if (error instanceof InvalidConfigFile) return { ok: false, error: error.message };
    const cause = error instanceof Error ? error.message : String(error);
    return { ok: false, error: `${file}: can't be read: ${cause}. Choose another file with --config` };
  }
}

function faultsOf(issue: z.core.$ZodIssue): { readonly path: Path; readonly text: string }[] {
  if (issue.code === "unrecognized_keys")
    return issue.keys.map((key) => ({
      path: [...issue.path, key],
      text: "unknown setting; the documentation lists the valid ones",
    }));
  const missing = issue.input === undefined && issue.code === "invalid_type";
  const found = missing ? "nothing" : show(issue.input, issue.path);
  return [{ path: issue.path, text: `expected ${expectation(issue)}, found ${found}` }];
}

function expectation(issue: z.core.$ZodIssue): string {
  switch (issue.code) {
    case "invalid_type":
      return issue.expected;
    case "invalid_value":
      return `one of ${issue.values.map((value) => JSON.stringify(value)).join(", ")}`;
    case "too_small":
      return `${issue.inclusive === false ? "more than" : "at least"} ${issue.minimum}${unitOf(issue.origin)}`;
    case "too_big":
      return `${issue.inclusive === false ? "less than" : "at most"} ${issue.maximum}${unitOf(issue.origin)}`;
    case "invalid_format":
      // Zod's own texts begin with "Invalid"; all others are written for the setting.
      return issue.message.startsWith("Invalid ") ? `text in the format ${issue.format}` : issue.message;
    case "invalid_key":
      return `a name of ${issue.issues.map(expectation).join(" and ")}`;
    case "invalid_union":
      return issue.errors.map((errors) => errors.map(expectation).join(" and ")).join(", or ") || "another value";
    default:
      return issue.message;
  }
}

function unitOf(origin: string): string {
  if (origin === "string") return " characters";
  return origin === "array" || origin === "set" ? " entries" : "";
}

function overridden(path: Path, overrides: readonly EnvOverride[]): string | undefined {
  const found = overrides.find((override) => override.path.every((part, index) => path[index] === part));
  return found === undefined ? undefined : `environment ${found.name}`;
}

/** Offset of the key or value at the path, or of the closest parent that exists. */
function offsetOf(document: Document, path: Path): number {
  for (let length = path.length; length > 0; length--) {
    const key = path[length - 1];
    const parent: unknown = length === 1 ? document.contents : document.getIn(path.slice(0, length - 1), true);
    if (isMap(parent)) {
      const pair = parent.items.find((item) => isScalar(item.key) && item.key.value === key);
      if (pair !== undefined && isScalar(pair.key) && pair.key.range) return pair.key.range[0];
    }
    const node: unknown = document.getIn(path.slice(0, length), true);
    if (isScalar(node) && node.range) return node.range[0];
  }
  return 0;
}

function show(value: unknown, path: Path): string {
  if (value === undefined) return "nothing";
  if (path.some((part) => secretName.test(String(part)))) return "a value that is not shown";
  const text = JSON.stringify(value) ?? String(value);
  return text.length <= foundCharactersMax ? text : `${text.slice(0, foundCharactersMax)}…`;
}

function pathText(path: Path): string {
  if (path.length === 0) return "the configuration";
  return path
    .map((part, index) => (typeof part === "number" ? `[${part}]` : `${index > 0 ? "." : ""}${String(part)}`))
    .join("");
}
