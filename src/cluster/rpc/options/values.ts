/**
 * Reads the values that a program gives to a library (SPEC B12). No compiler checks those of a JavaScript program: it passes
 * `null` from a database, numbers as text from the environment, and `condition && value`. A reader returns what such a value
 * means, in the declared type, or throws a FieldFault. The code behind the readers trusts the types.
 */
import { inspect } from "node:util";
import { FieldFault } from "../codec/fields.ts";

/** `field` is the option's name, for the refusal. An optional value is undefined if it is absent. */
export type Reader<T> = (field: string, value: unknown) => T;

/** A reader for each field of `T`. */
export type Readers<T> = { readonly [Name in keyof Required<T>]: Reader<T[Name]> };

export function refuse(field: string, expected: string, value: unknown): never {
  const shown = typeof value === "string" ? JSON.stringify(value) : inspect(value, { breakLength: Infinity, depth: 1 });
  throw new FieldFault(field, expected, shown);
}

/** `false` is what `condition && value` leaves. */
export function isAbsent(value: unknown): boolean {
  return value === undefined || value === null || value === false;
}

export function required<T>(read: Reader<T | undefined>): Reader<T> {
  return (field, value) => read(field, value) ?? refuse(field, "a value", value);
}

/** A number is its digits, and an object with its own `toString` is what that returns. */
export const text: Reader<string | undefined> = (field, value) => {
  if (isAbsent(value)) return undefined;
  const { toString: write } = Object(value);
  const hasText = value !== true && typeof value !== "function" && write && write !== Object.prototype.toString;
  return hasText ? String(value) : refuse(field, "a text", value);
};

const flagWords: ReadonlyMap<string, boolean> = new Map([
  ["true", true],
  ["1", true],
  ["false", false],
  ["0", false],
  ["", false],
]);

/** JavaScript would take every word for true, also "no". All other values count as they do in a condition. */
export const flag: Reader<boolean | undefined> = (field, value) => {
  if (typeof value !== "string") return value === undefined ? undefined : Boolean(value);
  return flagWords.get(value) ?? refuse(field, "one of true, false", value);
};

/** A number, a `bigint` or a number as text, for which `fits` is true. An empty text is absent. */
export function numeric(expected: string, fits: (value: number) => boolean = () => true): Reader<number | undefined> {
  return (field, value) => {
    if (isAbsent(value) || (typeof value === "string" && value.trim() === "")) return undefined;
    const number = ["number", "bigint", "string"].includes(typeof value) ? Number(value) : Number.NaN;
    return Number.isNaN(number) || !fits(number) ? refuse(field, expected, value) : number;
  };
}

const isWhole = (value: number): boolean => Number.isInteger(value) && value >= 0;
const countMax = 2 ** 32 - 1;

/** Fits into a message's `uint32`. The receiver checks its own limits. */
export const count = numeric(`a whole number from 0 to ${countMax}`, (value) => isWhole(value) && value <= countMax);

/** Milliseconds for a message. The receiver checks its own limits. */
export const duration = numeric(
  "whole milliseconds from 0",
  (value) => isWhole(value) && value <= Number.MAX_SAFE_INTEGER,
);

/** Milliseconds for a timer of this process. A computed limit may be a fraction, negative or infinite. */
export const timeLimit = numeric("milliseconds");

export function oneOf<Word extends string>(words: readonly Word[]): Reader<Word | undefined> {
  return (field, value) => {
    if (!value) return undefined;
    return words.find((word) => word === value) ?? refuse(field, `one of ${words.join(", ")}`, value);
  };
}

/** The items of a text, as the command line reads a list. */
export function wordsIn(list: string): readonly string[] {
  return list.split(/[\s,]+/).filter((word) => word !== "");
}

/**
 * An array, a set or a single item. `split` finds the items of a text. An absent item is refused, because an empty list often
 * means "all".
 */
export function listOf<T>(read: Reader<T | undefined>, split = wordsIn): Reader<T[] | undefined> {
  return (field, value) => {
    if (!value) return undefined;
    const isList = Symbol.iterator in Object(value);
    const items = typeof value === "string" ? split(value) : isList ? [...(value as Iterable<unknown>)] : [value];
    return items.map((item, index) => required(read)(`${field}[${index}]`, item));
  };
}

/** A function that the library calls. */
export function callback<T extends (...args: never) => unknown>(field: string, value: unknown): T | undefined {
  if (!value) return undefined;
  return typeof value === "function" ? (value as T) : refuse(field, "a function", value);
}

/** Tests no class, because a test runner may have an `AbortSignal` of its own. */
export const signal: Reader<AbortSignal | undefined> = (field, value) => {
  if (!value) return undefined;
  return "aborted" in Object(value) ? (value as AbortSignal) : refuse(field, "an AbortSignal", value);
};

/**
 * An object, of which an absent one is empty. The result has no absent field. Other fields are ignored, so that a program can pass
 * an answer or a row of its database. `field` is empty for an argument itself.
 */
export function fields<T>(readers: Readers<T>): Reader<T> {
  const entries = Object.entries<Reader<unknown>>(readers);
  return (field, value) => {
    if (value && typeof value !== "object") refuse(field || "the argument", "an object", value);
    const result: Record<string, unknown> = {};
    for (const [name, read] of entries) {
      const one = read(field === "" ? name : `${field}.${name}`, value ? Reflect.get(value, name) : undefined);
      if (one !== undefined) result[name] = one;
    }
    return result as T;
  };
}

/** For an object whose absence differs from an empty one. */
export function optional<T>(read: Reader<T>): Reader<T | undefined> {
  return (field, value) => (value ? read(field, value) : undefined);
}

/** Like {@link fields}, but refuses each other field for which `isMistake` is true. */
export function guardedFields<T>(readers: Readers<T>, isMistake: (name: string, read: T) => boolean): Reader<T> {
  const [readKnown, names] = [fields(readers), Object.keys(readers)];
  return (field, value) => {
    const read = readKnown(field, value);
    for (const [name, given] of Object.entries(value || {}))
      if (!isAbsent(given) && !names.includes(name) && isMistake(name, read))
        refuse(field === "" ? "an option's name" : `a name in ${field}`, `one of ${names.join(", ")}`, name);
    return read;
  };
}
