/** Describes the values that JavaScript programs pass for an argument, and chooses among them. */
import { inspect } from "node:util";
import type { Random } from "../../simulation/random.ts";
import type { DifferenceName } from "./differences.ts";

export interface Choice {
  /** What the program passes. */
  readonly given: unknown;
  /** The same without the values that a released library misreads. Each is replaced by one that has its meaning. */
  readonly meant: unknown;
  /** The intended differences that `given` may show. */
  readonly differences: readonly DifferenceName[];
  /** The unusual parts of `given`, such as "policy.follow = 0". */
  readonly notes: readonly string[];
}

export interface Shape {
  /** A value as the types describe it. It is undefined for an option. */
  readonly plain: Choice;
  /** Each unusual value once, with all other parts plain. */
  readonly singles: readonly Choice[];
  /** Several unusual values together, none of them wrong. */
  draw(random: Random): Choice;
}

function choiceOf(given: unknown, meant: unknown, ...differences: DifferenceName[]): Choice {
  return { given, meant, differences, notes: [` = ${inspect(given, { breakLength: Infinity, depth: 1 })}`] };
}

/** Values with a clear meaning. The new library must treat each as a released one does, if that accepts it. */
export const clear = (...values: readonly unknown[]): Choice[] => values.map((value) => choiceOf(value, value));

/** Values that a released library may misread. The new library must treat each as the released one treats `meant`. */
export const misread = (difference: DifferenceName, meant: unknown, ...values: readonly unknown[]): Choice[] =>
  values.map((value) => choiceOf(value, meant, difference));

/** Values that the new library must refuse. */
export const wrong = (...values: readonly unknown[]): Choice[] => misread("wrong", undefined, ...values);

export const isWrong = ({ differences }: Choice): boolean => differences.includes("wrong");

/** A released library refuses most calls with many unusual values, and those calls compare nothing. */
const unusualShare = 0.2;

function drawFrom(random: Random, choices: readonly Choice[], otherwise: () => Choice, share: number): Choice {
  const allowed = choices.filter((choice) => !isWrong(choice));
  return (random.next() < share ? allowed[random.below(allowed.length)] : undefined) ?? otherwise();
}

export function leaf(value: unknown, ...groups: readonly (readonly Choice[])[]): Shape {
  const plain = { ...choiceOf(value, value), notes: [] };
  const singles = groups.flat();
  return { plain, singles, draw: (random) => drawFrom(random, singles, () => plain, unusualShare) };
}

type Parts<T> = readonly (readonly [name: string, part: T])[];

function joined(parts: Parts<Choice>, build: (values: Parts<unknown>) => unknown): Choice {
  return {
    given: build(parts.map(([name, { given }]) => [name, given])),
    meant: build(parts.map(([name, { meant }]) => [name, meant])),
    differences: parts.flatMap(([, { differences }]) => differences),
    notes: parts.flatMap(([name, { notes }]) => notes.map((note) => `.${name}${note}`)),
  };
}

function composite(parts: Parts<Shape>, build: (values: Parts<unknown>) => unknown, own: readonly Choice[]): Shape {
  const choose = (pick: (part: Shape, name: string) => Choice): Choice =>
    joined(
      parts.map(([name, part]) => [name, pick(part, name)]),
      build,
    );
  const ofParts = parts.flatMap(([name, { singles }]) =>
    singles.map((single) => choose((part, other) => (other === name ? single : part.plain))),
  );
  return {
    plain: choose((part) => part.plain),
    singles: [...own, ...ofParts],
    draw: (random) => drawFrom(random, own, () => choose((part) => part.draw(random)), unusualShare / 2),
  };
}

/** `whole`: values in place of the object. */
export function object(fields: Readonly<Record<string, Shape>>, ...whole: readonly (readonly Choice[])[]): Shape {
  const build = (values: Parts<unknown>) => Object.fromEntries(values.filter(([, value]) => value !== undefined));
  return composite(Object.entries(fields), build, whole.flat());
}

/** An array, or the arguments of a call. */
export function tuple(...items: readonly Shape[]): Shape {
  return composite(Object.entries(items), (values) => values.map(([, value]) => value), []);
}

/** Has the same values, but only `draw` chooses them. It keeps the run short where many calls share a large shape. */
export function drawnOnly(shape: Shape): Shape {
  return { ...shape, singles: [] };
}

/** What `condition && {…}` and a database leave in place of an object. */
export const noObject = clear(false, null, 0, "");

/** A field that baton does not know, as in a row of a database. */
export const further = leaf(undefined, clear("nightly", 7, null));

export function flag(plain?: boolean): Shape {
  return leaf(
    plain,
    clear(true, false, null, 0, 1, "", "true", "1"),
    misread("flag", false, "false", "0"),
    wrong("no"),
  );
}

export function word(...words: readonly string[]): Shape {
  return leaf(undefined, clear(...words, null, false, ""), wrong("other", words[0]?.toUpperCase()));
}

const spellingsOf = (value: number): Choice[] => clear(value, String(value), ` ${value}\n`, BigInt(value), 0, 1, "0");

export function number(value: number): Shape {
  return leaf(undefined, spellingsOf(value), misread("absent", undefined, null, false, ""), wrong("soon", true));
}

export function requiredNumber(value: number): Shape {
  return leaf(value, spellingsOf(value), wrong("soon"));
}

/** Has its own `toString`, as the addresses and ids of other libraries do. */
const printable = (text: string): object => ({ toString: () => text });

export function text(value: string): Shape {
  return leaf(undefined, clear(value, "", printable(value)), misread("absent", undefined, null, false), wrong({}));
}

export function requiredText(value: string): Shape {
  return leaf(value, clear(printable(value)), wrong({}));
}

/** A name or an id, which may have only digits. */
export function name(value: string): Shape {
  return leaf(value, clear(printable(value), 7), wrong({}));
}

export function list(first: string, second: string): Shape {
  const lists = clear([first], [second, first], [], new Set([first, second]), null, false);
  return leaf(undefined, lists, misread("list", [first], first), wrong([{}]));
}
