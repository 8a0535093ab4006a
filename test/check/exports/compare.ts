/** Finds the changes of exported types after which a program that compiled may no longer do so. */
import type { ExportedTypes, Generic, Shape, Signature, Structure } from "./shape.ts";

export interface TypeChange {
  /** The nearest type with a name, and the way from there: `Remap.flows`, or `BatonClient.drain(request)`. */
  readonly at: string;
  /** `widened`: a program may get what it did not get before. `narrowed`: it may no longer pass what it did. */
  readonly kind: "removed" | "widened" | "narrowed";
  readonly detail: string;
}

/** Whether programs get values of a type, or pass them. */
type Role = "result" | "argument";

interface Place {
  readonly at: string;
  readonly role: Role;
}

type Member = string | Generic | Structure;

export function incompatibleChanges(promised: ExportedTypes, present: ExportedTypes): readonly TypeChange[] {
  const comparison = new Comparison(promised, present);
  const compareAll = (table: "values" | "types", rolesOf: (shape: Shape) => readonly Role[]): TypeChange[] =>
    Object.entries(promised[table]).flatMap(([at, before]) => {
      const now = present[table][at];
      if (now === undefined) return [{ at, kind: "removed", detail: "the export is missing" }];
      return rolesOf(before).flatMap((role) => comparison.of(before, now, { at, role }));
    });
  // The values come first, because their signatures show the role of each type.
  const changes = [
    ...compareAll("values", () => ["result"]),
    ...compareAll("types", (type) => comparison.rolesOf(type)),
  ];
  return [...new Map(changes.map((change) => [JSON.stringify(change), change])).values()];
}

class Comparison {
  readonly #promised: ExportedTypes;
  readonly #present: ExportedTypes;
  readonly #roles = new Map<string, Set<Role>>();
  /** For each pair of structures. It is empty during their comparison, which ends a recursion. */
  readonly #known = { result: new PairMap(), argument: new PairMap() };

  constructor(promised: ExportedTypes, present: ExportedTypes) {
    this.#promised = promised;
    this.#present = present;
  }

  /** A type that no signature names counts as a result. */
  rolesOf(shape: Shape): readonly Role[] {
    return [...(this.#roles.get(nameOf(shape) ?? "") ?? ["result" as const])];
  }

  of(before: Shape, now: Shape, { at, role }: Place): readonly TypeChange[] {
    const name = nameOf(before);
    if (name !== undefined) this.#roles.set(name, (this.#roles.get(name) ?? new Set<Role>()).add(role));
    const place = { at: name ?? at, role };
    const [old, current] = [membersOf(before, this.#promised), membersOf(now, this.#present)];
    const [given, accepted] = role === "result" ? [current, old] : [old, current];
    const unfit = [...given].flatMap(([member, ownName]) => {
      if (fitsAtOnce(member, accepted)) return [];
      const fitting = [...accepted].filter(([other]) => isAlike(member, other, accepted.size > 1));
      const trials = fitting.map(([other, otherName]) =>
        role === "result"
          ? this.#parts(other, member, { at: otherName ?? place.at, role })
          : this.#parts(member, other, { at: ownName ?? place.at, role }),
      );
      return fewest(trials) ?? [beyond(place, ownName ?? textOf(member))];
    });
    // A program may compare a result with each of its words.
    const lost = role === "result" ? [...old.keys()].filter((word) => isWord(word) && !fitsAtOnce(word, current)) : [];
    return [...unfit, ...lost.map((word) => removed(place.at, `the word ${word}`))];
  }

  #parts(before: Member, now: Member, place: Place): readonly TypeChange[] {
    if (typeof before === "string" || typeof now === "string") return [];
    if ("generic" in before || "generic" in now) {
      const others = (now as Generic).of;
      return (before as Generic).of.flatMap((part, index) => this.of(part, others[index] ?? "undefined", place));
    }
    return this.#known[place.role].once(before, now, () => [
      ...this.#fields(before.fields ?? {}, now.fields ?? {}, place),
      ...this.#overloads(before.calls ?? [], now.calls ?? [], place),
      ...this.#overloads(before.constructors ?? [], now.constructors ?? [], place),
    ]);
  }

  #fields(before: Record<string, Shape>, now: Record<string, Shape>, { at, role }: Place): TypeChange[] {
    const changes = Object.entries(before).flatMap(([key, old]) => {
      const name = key.replace(/\?$/, "");
      const place = { at: `${at}.${name}`, role };
      const current = now[name] ?? now[`${name}?`];
      if (current === undefined) return [removed(place.at, "the field")];
      if (role === "argument") return this.of(old, current, place);
      return this.of(orAbsent(old, key !== name), orAbsent(current, !(name in now)), place);
    });
    const demanded = Object.keys(now).filter((key) => role === "argument" && !key.endsWith("?") && !(key in before));
    return [...changes, ...demanded.map((name) => required(`${at}.${name}`))];
  }

  #overloads(before: readonly Signature[], now: readonly Signature[], place: Place): TypeChange[] {
    return before.flatMap(
      (old) => fewest(now.map((current) => this.#signature(old, current, place))) ?? [removed(place.at, "the call")],
    );
  }

  /** The parameters of a program's own function are results. */
  #signature(before: Signature, now: Signature, { at, role }: Place): TypeChange[] {
    const [old, current] = [Object.entries(before.parameters), Object.entries(now.parameters)];
    const isOptional = (key = "?"): boolean => /^\.\.\.|\?$/.test(key);
    const atOf = (key: string): string => `${at}(${key.replace(/\?$/, "")})`;
    const changes = old.flatMap(([key, shape], index) => {
      const [newKey, newShape] = current[index] ?? [];
      if (newShape === undefined) return [removed(atOf(key), "the parameter")];
      const place = { at: atOf(key), role: role === "result" ? "argument" : "result" } as const;
      return this.of(orAbsent(shape, isOptional(key)), orAbsent(newShape, isOptional(newKey)), place);
    });
    const demanded = current.filter(
      ([key], index) => role === "result" && !isOptional(key) && isOptional(old[index]?.[0]),
    );
    const result = before.result === "void" ? [] : this.of(before.result, now.result, { at: `${at}()`, role });
    return [...changes, ...demanded.map(([key]) => required(atOf(key))), ...result];
  }
}

class PairMap {
  readonly #values = new Map<object, Map<object, readonly TypeChange[]>>();

  once(left: object, right: object, compute: () => readonly TypeChange[]): readonly TypeChange[] {
    const row = this.#values.get(left) ?? new Map<object, readonly TypeChange[]>();
    this.#values.set(left, row);
    if (!row.has(right)) row.set(right, []).set(right, compute());
    return row.get(right) ?? [];
  }
}

/** Of `Name`, and of `Name | undefined`. */
function nameOf(shape: Shape): string | undefined {
  if (typeof shape === "string") return shape.startsWith("#") ? shape.slice(1) : undefined;
  const [only, other] = "anyOf" in shape ? shape.anyOf.filter((one) => one !== "undefined" && one !== "null") : [];
  return only !== undefined && other === undefined ? nameOf(only) : undefined;
}

/** The members of a union, or else the type itself. Each comes with its name, if it has one. */
function membersOf(shape: Shape, types: ExportedTypes, name?: string): ReadonlyMap<Member, string | undefined> {
  if (shape === "boolean") return membersOf({ anyOf: ["false", "true"] }, types);
  if (typeof shape === "string" && shape.startsWith("#"))
    return membersOf(types.named[shape.slice(1)] ?? "never", types, shape.slice(1));
  if (typeof shape === "string" || !("anyOf" in shape)) return new Map([[shape, name]]);
  return new Map(shape.anyOf.flatMap((member) => [...membersOf(member, types)]));
}

function orAbsent(shape: Shape, isOptional: boolean): Shape {
  return isOptional ? { anyOf: [shape, "undefined"] } : shape;
}

function isWord(member: Shape | undefined): boolean {
  return typeof member === "string" && member.startsWith('"');
}

/** The types that contain a member, whatever its parts are. */
function widerThan(member: Member): readonly string[] {
  if (typeof member !== "string") return ["object"];
  if (/^["`]|^string & /.test(member)) return [member, "string"];
  return /^-?\d+$|^number & /.test(member) ? [member, "number"] : [member];
}

function fitsAtOnce(member: Member, accepted: ReadonlyMap<Member, unknown>): boolean {
  return member === "never" || [...widerThan(member), "unknown", "any"].some((type) => accepted.has(type));
}

/** Whether to compare their parts. In a union, a field with one word tells the structures apart. */
function isAlike(given: Member, accepted: Member, isInUnion: boolean): boolean {
  if (typeof given === "string" || typeof accepted === "string") return false;
  if ("generic" in given && "generic" in accepted)
    return (
      [given.generic, `Readonly${given.generic}`].includes(accepted.generic) && given.of.length === accepted.of.length
    );
  if ("generic" in given || "generic" in accepted) return false;
  const differs = ([name, word]: [string, Shape]): boolean =>
    isWord(word) && isWord(accepted.fields?.[name]) && accepted.fields?.[name] !== word;
  return !isInUnion || !Object.entries(given.fields ?? {}).some(differs);
}

function fewest(trials: readonly (readonly TypeChange[])[]): readonly TypeChange[] | undefined {
  return trials.toSorted((left, right) => left.length - right.length)[0];
}

function textOf(member: Member): string {
  if (typeof member === "string") return member;
  if ("generic" in member) return `${member.generic}<…>`;
  const fields = Object.entries(member.fields ?? {}).map(([name, shape]) =>
    isWord(shape) ? `${name}: ${shape}` : name,
  );
  return member.calls === undefined ? `{ ${fields.join(", ")} }` : "a function";
}

function beyond({ at, role }: Place, what: string): TypeChange {
  return role === "result"
    ? { at, kind: "widened", detail: `a program may now get ${what}` }
    : { at, kind: "narrowed", detail: `a program may no longer pass ${what}` };
}

function removed(at: string, what: string): TypeChange {
  return { at, kind: "removed", detail: `${what} is missing` };
}

function required(at: string): TypeChange {
  return { at, kind: "narrowed", detail: "a program must now pass it" };
}
