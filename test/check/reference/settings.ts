/** The settings of a configuration schema, as docs/reference/configuration.md lists them. */
import { z } from "zod";
import {
  addressField,
  endpointField,
  listenField,
  nameField,
  prefixField,
} from "../../../src/runtime/config-fields.ts";

export interface Setting {
  /** As in `gossip.listen`. */
  readonly path: string;
  readonly type: string;
  readonly fallback: string;
}

/** Text formats that several services share; the page explains them once. */
const formats = new Map<unknown, string>([
  [nameField, "name"],
  [endpointField, "endpoint"],
  [listenField, "host:port"],
  [addressField, "IP address"],
  [prefixField, "prefix"],
]);

/** Parts of a schema's definition that matter here. */
interface Definition {
  readonly type: string;
  readonly innerType?: z.ZodType;
  readonly defaultValue?: unknown;
  readonly in?: z.ZodType;
  readonly out?: z.ZodType;
  readonly element?: z.ZodType;
  readonly shape?: Readonly<Record<string, z.ZodType>>;
}

interface JsonSchema {
  readonly type?: string;
  readonly minimum?: number;
  readonly maximum?: number;
  readonly minItems?: number;
  readonly maxItems?: number;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly { readonly const: unknown }[];
}

const definitionOf = (schema: z.ZodType): Definition => schema.def as unknown as Definition;

/** `isOptional`: the section that holds the settings may be left out, so none of them is required. */
export function settingsOf(schema: z.ZodType, path: readonly string[] = [], isOptional = false): Setting[] {
  const { inner, fallback, isRequired } = unwrap(schema);
  const { shape, in: input, out } = definitionOf(inner);
  if (shape !== undefined) {
    const isAbsent = isOptional || (path.length > 0 && !isRequired && fallback === undefined);
    return Object.entries(shape).flatMap(([key, value]) => settingsOf(value, [...path, key], isAbsent));
  }
  const name = path.join(".");
  const text = fallback !== undefined ? code(fallback) : isRequired && !isOptional ? "required" : "none";
  // A section that also has short forms: a row for these, then its settings.
  if (out !== undefined && input !== undefined && definitionOf(input).type === "unknown")
    return [{ path: name, type: "short form or section", fallback: text }, ...settingsOf(out, path, false)];
  return [{ path: name, type: typeOf(inner), fallback: text }];
}

/** Removes `optional` and `default` from a schema, and returns the default. */
function unwrap(schema: z.ZodType): {
  readonly inner: z.ZodType;
  readonly fallback: unknown;
  readonly isRequired: boolean;
} {
  let inner = schema;
  let fallback: unknown;
  let isRequired = true;
  for (;;) {
    const { type, innerType, defaultValue } = definitionOf(inner);
    if (innerType === undefined) return { inner, fallback, isRequired };
    if (type === "default" || type === "prefault") fallback ??= defaultValue;
    isRequired = false;
    inner = innerType;
  }
}

function typeOf(schema: z.ZodType): string {
  const format = formats.get(schema);
  if (format !== undefined) return format;
  const { type, element, shape } = definitionOf(schema);
  const json = z.toJSONSchema(schema, { io: "input", unrepresentable: "any" }) as JsonSchema;
  if (type === "array" && element !== undefined)
    return `list of ${plural(typeOf(element))}${range(json.minItems, json.maxItems)}`;
  if (type === "record") return "map of strings";
  if (shape !== undefined) {
    const keys = Object.entries(shape).map(([key, value]) => (unwrap(value).isRequired ? key : `${key}?`));
    return `\`{ ${keys.join(", ")} }\``;
  }
  const choices = json.enum ?? json.anyOf?.map((option) => option.const);
  if (choices !== undefined) return choices.map(code).join(", ");
  if (json.type === "integer") return `integer${range(json.minimum, json.maximum)}`;
  return json.type ?? "any";
}

/** Types that are written as code stay as they are. */
function plural(type: string): string {
  if (type.includes("`")) return type;
  return `${type}${/[sx]$/.test(type) ? "es" : "s"}`;
}

function range(min: number | undefined, max: number | undefined): string {
  const lower = min === undefined || min === Number.MIN_SAFE_INTEGER ? undefined : grouped(min);
  const upper = max === undefined || max === Number.MAX_SAFE_INTEGER ? undefined : grouped(max);
  if (lower !== undefined && upper !== undefined) return `, ${lower} to ${upper}`;
  if (lower !== undefined) return `, at least ${lower}`;
  return upper === undefined ? "" : `, at most ${upper}`;
}

const grouped = (value: number): string => value.toLocaleString("en-US");

function code(value: unknown): string {
  if (Array.isArray(value)) return `\`[${value.join(", ")}]\``;
  return `\`${typeof value === "object" ? "{}" : String(value)}\``;
}
