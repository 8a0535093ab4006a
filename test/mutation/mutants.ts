/** Finds the mutants of a source file, and writes them into its code behind switches (see `switches.ts`). */
import { createHash } from "node:crypto";
import { parseAst } from "vitest/node";
import type { SourceFile } from "../check/layers.ts";

/** Replaces the text between two offsets. */
interface Edit {
  readonly start: number;
  readonly end: number;
  readonly text: string;
}

interface Mutation {
  readonly kind: "condition" | "boundary" | "operator" | "statement";
  readonly node: Node;
  readonly change: string;
  /** `choose` is the start of a call, whose remaining arguments are the original value and the mutated one. */
  code(choose: string): { readonly before: string; readonly inside?: Edit; readonly after: string };
}

export interface Mutant extends Mutation {
  readonly path: string;
  readonly line: number;
  readonly original: string;
}

/** The fields of ESTree that the mutations read. A node has only those of its type. */
interface Node extends Readonly<Record<"test" | "left" | "right" | "expression" | "callee" | "property", Node>> {
  readonly type: string;
  readonly start: number;
  readonly end: number;
  readonly operator: string;
  readonly name: string;
  readonly value: unknown;
  readonly optional: boolean;
}

const pairs = (...list: [string, string][]): ReadonlyMap<string, string> =>
  new Map([...list, ...list.map(([one, other]): [string, string] => [other, one])]);
const boundaries = pairs(["<", "<="], [">", ">="]);
const operators = pairs(["===", "!=="], ["+", "-"], ["*", "/"]);
const methods = pairs(["min", "max"], ["some", "every"]);

function forced(node: Node, value: boolean): Mutation {
  const code: Mutation["code"] = (choose) => ({
    before: "(mutation.hold(",
    after: `), ${choose} mutation.left, !mutation.left === ${value} ? ${value} : mutation.left))`,
  });
  return { kind: "condition", node, change: `is ${value}`, code };
}

function otherOperator(node: Node, text: string): Mutation[] {
  const { operator } = node;
  const other = boundaries.get(operator) ?? operators.get(operator);
  if (other === undefined) return [];
  const start = text.indexOf(operator, node.left.end);
  const code: Mutation["code"] = (choose) => ({
    before: "(mutation.hold(",
    inside: { start, end: start + operator.length, text: "," },
    after: `), ${choose} mutation.left ${operator} mutation.right, mutation.left ${other} mutation.right))`,
  });
  return [{ kind: boundaries.has(operator) ? "boundary" : "operator", node, change: `has ${other}`, code }];
}

function otherMethod(node: Node): Mutation[] {
  if (node.callee.type !== "MemberExpression" || node.callee.optional) return [];
  const { name, start, end } = node.callee.property;
  const other = methods.get(name);
  if (other === undefined) return [];
  const code: Mutation["code"] = (choose) => ({
    before: "",
    inside: { start: start - 1, end, text: `[${choose} "${name}", "${other}")]` },
    after: "",
  });
  return [{ kind: "operator", node, change: `has ${other}`, code }];
}

function removed({ expression: node }: Node): Mutation[] {
  if (node.callee?.type === "Super") return [];
  const code: Mutation["code"] = (choose) => ({ before: `${choose} true, false) && (`, after: ")" });
  return [{ kind: "statement", node, change: "is left out", code }];
}

/** An operand such as the object in `...(isSet && { value })` is no condition. */
const constantTruth = /Literal|ObjectExpression|ArrayExpression|TSAsExpression/;

const bothBranches = ({ test }: Node): Mutation[] => [forced(test, true), forced(test, false)];

const mutationsByType: Readonly<Record<string, (node: Node, text: string) => Mutation[]>> = {
  IfStatement: bothBranches,
  ConditionalExpression: bothBranches,
  LogicalExpression: ({ left, operator, right }) =>
    [left, right]
      .filter((operand) => operator !== "??" && operand.operator !== operator && !constantTruth.test(operand.type))
      .map((operand) => forced(operand, operator === "&&")),
  Literal: (node) => (typeof node.value === "boolean" ? [forced(node, !node.value)] : []),
  BinaryExpression: otherOperator,
  CallExpression: otherMethod,
  ExpressionStatement: removed,
};

/** Code outside of functions and classes runs only once, before a mutant is switched on, so it has no mutants. */
function* nodesOf(value: unknown, isInside = false): Generator<Node> {
  if (typeof value !== "object" || value === null) return;
  const { type = "" } = value as Partial<Node>;
  if (type === "TSLiteralType") return;
  if (isInside) yield value as Node;
  for (const child of Object.values(value)) yield* nodesOf(child, isInside || /Function|Class/.test(type));
}

/** A mutant comes before those that it contains. */
export function mutantsOf({ path, text }: SourceFile): Mutant[] {
  return [...nodesOf(parseAst(text, { lang: "ts" }))]
    .flatMap((node) => mutationsByType[node.type]?.(node, text) ?? [])
    .sort((one, other) => one.node.start - other.node.start || other.node.end - one.node.end)
    .map((mutation) => ({
      ...mutation,
      path,
      line: text.slice(0, mutation.node.start).split("\n").length,
      original: text.slice(mutation.node.start, mutation.node.end).replaceAll(/\s+/g, " "),
    }));
}

/** Every mutant has the same chance, and the sample keeps their order. */
export function sampleOf(mutants: readonly Mutant[], size: number, seed: string): Mutant[] {
  const drawn = mutants
    .map((mutant, index) => ({ mutant, rank: createHash("sha256").update(`${seed} ${index}`).digest() }))
    .sort((one, other) => one.rank.compare(other.rank));
  const chosen = new Set(drawn.slice(0, size).map(({ mutant }) => mutant));
  return mutants.filter((mutant) => chosen.has(mutant));
}

/** A mutant's index in the sample is the number of its switch. */
export function withSwitches({ path, text }: SourceFile, sample: readonly Mutant[]): string {
  const edits: Edit[] = [];
  for (const [index, { node, code, path: mutated }] of sample.entries()) {
    if (mutated !== path) continue;
    const { before, inside, after } = code(`mutation.choose(${index},`);
    edits.push({ start: node.start, end: node.start, text: before }, ...(inside ? [inside] : []));
    edits.unshift({ start: node.end, end: node.end, text: after });
  }
  edits.sort((one, other) => one.start - other.start);
  const edited = edits.map((edit, index) => text.slice(edits[index - 1]?.end ?? 0, edit.start) + edit.text);
  return edited.join("") + text.slice(edits.at(-1)?.end ?? 0);
}
