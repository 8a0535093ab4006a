/** Gives a released library and a newer one the same calls, and finds those for which the newer one does something else. */
import { isDeepStrictEqual } from "node:util";
import { Random } from "../../simulation/random.ts";
import type { DifferenceName } from "./differences.ts";
import { type Choice, isWrong, type Shape } from "./shapes.ts";

/** What a library has asked of its server, or why it has not. A refusal of the server's readers counts too. */
export type Outcome = { readonly sent: unknown } | { readonly refused: string };

/** One version of a library. */
export type Caller = (method: string, args: readonly unknown[]) => Promise<Outcome>;

export interface Call {
  readonly method: string;
  /** Its values are the lists of arguments. */
  readonly choice: Choice;
}

/** For each method: the plain call, each unusual value alone, and `drawn` combinations. */
export function callsOf(methods: Readonly<Record<string, Shape>>, seed: number, drawn: number): Call[] {
  const random = new Random(seed);
  return Object.entries(methods).flatMap(([method, shape]) => {
    const combinations = Array.from({ length: drawn }, () => shape.draw(random)).filter(
      ({ notes }) => notes.length > 0,
    );
    return [shape.plain, ...shape.singles, ...combinations].map((choice) => ({ method, choice }));
  });
}

/** Makes each call only once, although several comparisons need it. */
export function remembering(caller: Caller): Caller {
  const outcomes = new Map<readonly unknown[], Outcome>();
  return async (method, args) => {
    const outcome = outcomes.get(args) ?? (await caller(method, args));
    outcomes.set(args, outcome);
    return outcome;
  };
}

export interface Findings {
  /** Each names the call, and both outcomes. */
  readonly faults: string[];
  /** The intended differences that a call has shown by itself. */
  readonly shown: Set<DifferenceName>;
  /** The methods for which the released library has accepted a call. */
  readonly compared: Set<string>;
}

export async function compare(calls: readonly Call[], released: Caller, newer: Caller): Promise<Findings> {
  const findings: Findings = { faults: [], shown: new Set(), compared: new Set() };
  for (const { method, choice } of calls) {
    const { given, meant, differences, notes } = choice;
    const before = await released(method, given as unknown[]);
    const now = await newer(method, given as unknown[]);
    if ("sent" in before) findings.compared.add(method);
    const isSame = isDeepStrictEqual(before, now);
    const isIntended = async (): Promise<boolean> => {
      if (isWrong(choice)) return "refused" in now;
      if (isSame || "refused" in before) return true;
      return differences.length > 0 && isDeepStrictEqual(await released(method, meant as unknown[]), now);
    };
    const call = notes.map((note) => method + note).join(", ") || method;
    if (!(await isIntended())) findings.faults.push(`${call}: was ${textOf(before)}, is ${textOf(now)}`);
    else if ("sent" in before && !isSame && differences.length === 1)
      for (const difference of differences) findings.shown.add(difference);
  }
  return findings;
}

function textOf(outcome: Outcome): string {
  return JSON.stringify(outcome, (_name, value) => (typeof value === "bigint" ? `${value}n` : value));
}
