/** Asks TypeScript's checker what the libraries of a checkout export. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type Node, type ParameterDeclaration, SyntaxKind } from "typescript/ast";
import {
  API,
  type Checker,
  type NodeHandle,
  SymbolFlags,
  type Signature as TsSignature,
  type Symbol as TsSymbol,
  type Type,
  TypeFlags,
  TypeFormatFlags,
} from "typescript/sync";
import type { ExportedTypes, Shape, Signature, Structure } from "./shape.ts";

/** `root` has package.json, tsconfig.json and the sources of the modules that package.json exports. */
export function describeExports(root: string): ExportedTypes {
  using api = new API({ cwd: root });
  const modules = modulesOf(root);
  const { options } = api.parseConfigFile(join(root, "tsconfig.json"));
  using program = api.createProgram([...modules.values()], options);
  const { checker } = program.getProject();
  const exported = [...modules].flatMap(([module, file]) => {
    const symbol = checker.getSymbolOfSourceFile(file);
    return (symbol === undefined ? [] : checker.getExportsOfModule(symbol)).map((one) => ({
      key: `${module} ${one.name}`,
      name: one.name,
      // `export type` of a class exports no value.
      isValue: (checker.getSymbolFlags(one, true) & SymbolFlags.Value) !== 0,
      symbol: one.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(one) : one,
    }));
  });
  const types = exported
    .filter(({ symbol }) => symbol.flags & SymbolFlags.Type)
    .map((one) => ({ ...one, type: checker.getDeclaredTypeOfSymbol(one.symbol) }));
  const values = exported.filter(({ isValue }) => isValue);
  const shapes = new Shapes(checker, types);
  return {
    values: sorted(values.map(({ key, symbol }) => [key, shapes.of(checker.getTypeOfSymbol(symbol))])),
    types: sorted(types.map(({ key, type }) => [key, shapes.of(type)])),
    named: sorted([...shapes.named]),
  };
}

/** The source of each module, by the name with which programs import it. */
function modulesOf(root: string): ReadonlyMap<string, string> {
  const { name, exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  return new Map(
    Object.entries<{ types?: string }>(exports).flatMap(([path, { types }]) =>
      types === undefined ? [] : [[join(name, path), join(root, types.replace("dist/", "").replace(".d.ts", ".ts"))]],
    ),
  );
}

function sorted(entries: readonly (readonly [string, Shape])[]): Record<string, Shape> {
  return Object.fromEntries(entries.toSorted(([left], [right]) => (left < right ? -1 : 1)));
}

/** Types of the libraries that differ from a standard one only in that they accept more test doubles. */
const standardTypes: Readonly<Record<string, string>> = {
  BivariantPromise: "Promise",
  BivariantGenerator: "AsyncGenerator",
};

const isAbsence = ({ flags }: Type): boolean => (flags & (TypeFlags.Undefined | TypeFlags.Null)) !== 0;
const isForeign = ({ declarations }: TsSymbol): boolean =>
  declarations.some(({ path }) => /node_modules|^bundled:/.test(path));

function isPrivate(declaration: NodeHandle | undefined): boolean {
  const node = declaration?.resolve() as (Node & { readonly modifiers?: readonly Node[] }) | undefined;
  return node?.modifiers?.some(({ kind }) => kind === SyntaxKind.PrivateKeyword) === true;
}

class Shapes {
  readonly named = new Map<string, Shape>();
  readonly #checker: Checker;
  /** By {@link #keyOf}. */
  readonly #names = new Map<string, string>();

  /** The exported types keep their names. */
  constructor(checker: Checker, exported: readonly { readonly name: string; readonly type: Type }[]) {
    this.#checker = checker;
    for (const { name, type } of exported) this.#name(this.#keyOf(type), name);
  }

  of(type: Type): Shape {
    if (type.isUnionType() && type.getTypes().some(isAbsence)) return this.#withAbsence(type.getTypes());
    if (!type.isUnionType() && !type.isIntersectionType() && !type.isObjectType()) return this.#text(type);
    const standard = standardTypes[type.getSymbol()?.name ?? ""];
    if (standard !== undefined) return { generic: standard, of: this.#argumentsOf(type) };
    const key = this.#keyOf(type);
    const name = this.#names.get(key) ?? (this.#isDeclared(type) ? this.#name(key, this.#text(type)) : undefined);
    if (name === undefined) return this.#partsOf(type);
    // The first entry ends the recursion of a type that contains itself.
    if (!this.named.has(name)) this.named.set(name, "never").set(name, this.#partsOf(type));
    return `#${name}`;
  }

  /** A union is known by its members, because the checker forgets its name in `Name | undefined`. */
  #keyOf(type: Type): string {
    return (type.isUnionType() ? type.getTypes() : [type]).map(({ id }) => id).join();
  }

  #name(key: string, wanted: string): string {
    const taken = [...this.#names.values()];
    let name = wanted;
    while (taken.includes(name)) name = `${name}'`;
    if (!this.#names.has(key)) this.#names.set(key, name);
    return name;
  }

  #isDeclared(type: Type): boolean {
    const alias = type.getAliasSymbol();
    if (alias !== undefined) return !isForeign(alias);
    const symbol = type.getSymbol();
    return (
      symbol !== undefined && (symbol.flags & (SymbolFlags.Class | SymbolFlags.Interface)) !== 0 && !isForeign(symbol)
    );
  }

  #withAbsence(members: readonly Type[]): Shape {
    const present = members.filter((member) => !isAbsence(member));
    const key = present.map(({ id }) => id).join();
    const name = present.length > 1 ? this.#names.get(key) : undefined;
    if (name !== undefined && !this.named.has(name)) this.named.set(name, "never").set(name, this.#union(present));
    if (name === undefined) return this.#union(members);
    return { anyOf: [`#${name}`, ...members.filter(isAbsence).map((member) => this.#text(member))] };
  }

  #union(members: readonly Type[]): Shape {
    return { anyOf: members.map((member) => this.of(member)) };
  }

  #partsOf(type: Type): Shape {
    if (type.flags & TypeFlags.Boolean) return "boolean";
    if (type.isUnionType()) return this.#union(type.getTypes());
    const primitive = type.isIntersectionType() ? type.getTypes().find((part) => part.isIntrinsicType()) : undefined;
    if (primitive !== undefined) return `${this.#text(primitive)} & ${this.#text(type)}`;
    if (type.isTupleType()) return { generic: "tuple", of: this.#argumentsOf(type) };
    // What a schema promises is the type of its results.
    const schema = type.getProperty("_zod") && type.getProperty("_output");
    if (schema !== undefined) return { generic: "ZodType", of: [this.of(this.#checker.getTypeOfSymbol(schema))] };
    const symbol = type.getSymbol();
    if (symbol === undefined || !(symbol.flags & (SymbolFlags.Class | SymbolFlags.Interface)) || !isForeign(symbol))
      return this.#structureOf(type);
    const of = this.#argumentsOf(type);
    return of.length === 0 ? symbol.name : { generic: symbol.name, of };
  }

  #argumentsOf(type: Type): Shape[] {
    const all = type.isTypeReference() ? this.#checker.getTypeArguments(type) : [];
    return all.filter((one) => !(one.isTypeParameter() && one.isThisType)).map((one) => this.of(one));
  }

  #structureOf(type: Type): Structure {
    const properties = type
      .getProperties()
      .filter(({ name, valueDeclaration }) => !/^(?:#|__#|prototype$)/.test(name) && !isPrivate(valueDeclaration))
      .map((symbol): [string, Shape] => [
        `${symbol.name.replace(/^__@(\w+)@\d+$/, "[Symbol.$1]")}${symbol.flags & SymbolFlags.Optional ? "?" : ""}`,
        this.of(this.#checker.getNonMissingTypeOfSymbol(symbol)),
      ]);
    const indexed = type
      .getIndexInfos()
      .map(({ keyType, valueType }): [string, Shape] => [`[${this.#text(keyType)}]?`, this.of(valueType)]);
    const calls = this.#signatures(type.getCallSignatures());
    const constructors = this.#signatures(type.getConstructSignatures());
    return {
      ...(properties.length + indexed.length > 0 && { fields: sorted([...properties, ...indexed]) }),
      ...(calls.length > 0 && { calls }),
      ...(constructors.length > 0 && { constructors }),
    };
  }

  #signatures(signatures: readonly TsSignature[]): Signature[] {
    return signatures
      .filter(({ declaration }) => !isPrivate(declaration))
      .map((signature) => ({
        parameters: Object.fromEntries(signature.getParameters().map((symbol) => this.#parameter(symbol))),
        result: this.of(signature.getReturnType()),
      }));
  }

  #parameter(symbol: TsSymbol): [string, Shape] {
    const node = symbol.valueDeclaration?.resolve() as ParameterDeclaration | undefined;
    const isOptional = node !== undefined && this.#checker.isOptionalParameter(node);
    const name = `${node?.dotDotDotToken ? "..." : ""}${symbol.name}${isOptional ? "?" : ""}`;
    return [name, this.of(this.#checker.getTypeOfSymbol(symbol))];
  }

  #text(type: Type): string {
    return this.#checker.typeToString(type, undefined, TypeFormatFlags.NoTruncation);
  }
}
