/**
 * The rules of a hook, and the chains and verdict maps that they become. A packet finds the rules of its address by one look-up,
 * however many addresses the host has (invariant D46).
 *
 * The maps have names. If a transaction replaced an anonymous one, a packet that is under way could miss an unchanged element.
 */
import { linkEntriesMax, ofLinksSize } from "./names.ts";
import type { Chain, Elements, TableContent } from "./table-update.ts";

/** A field of the packet that names an address or a link. */
export interface Key {
  readonly field: string;
  /** As in the definition of a set. */
  readonly type: string;
}

/** The rules for the packets whose key has one of these values. */
export interface Case {
  /** Unique within the look-up. */
  readonly name: string;
  readonly values: readonly string[];
  /**
   * They run in a chain that the hook jumps to. A packet that reaches its end returns to the hook, also after a `goto`. So a chain
   * that such a `goto` leads to must end with a verdict.
   */
  readonly rules: readonly string[];
}

export interface LookUp extends Key {
  /** Unique within the chain. */
  readonly name: string;
  /** Matches that precede the look-up; may be empty. */
  readonly condition: string;
  readonly cases: readonly Case[];
}

/** Rules that are the same for all values of a set. */
export interface Listed {
  /** Unique within the chain. */
  readonly name: string;
  readonly type: string;
  readonly values: readonly string[];
  /** `set` has its `@`. */
  rulesOf(set: string): readonly string[];
}

export type Rule = string | LookUp | Listed;

/** Needs no verdict map. Returns nothing if there are no values or no rules. */
export function listed(name: string, type: string, values: readonly string[], rulesOf: Listed["rulesOf"]): Listed[] {
  return values.length === 0 || rulesOf("@").length === 0 ? [] : [{ name, type, values, rulesOf }];
}

/** A base chain, or a chain that only `goto` leads to. A packet that reaches its end is accepted. */
export type HookChain = Chain<Rule>;

export type Compiled = Required<Pick<TableContent, "chains" | "sets" | "elements">>;

/** A map can hold such a rule itself. */
const bareVerdict = /^(?:(?:goto|jump) \w+|accept|drop)$/;

/** `usesMaps`: false gives each case a rule of its own. Agents up to version 0.6.0 can replace only such a table. */
export function compileHooks(hooks: readonly HookChain[], usesMaps = true): Compiled {
  const cases: Chain[] = [];
  const sets = new Map<string, string>();
  const elements = new Map<string, Elements>();
  const verdictOf = (section: string, { name, rules }: Case): string => {
    const [first = ""] = rules;
    if (rules.length === 1 && bareVerdict.test(first)) return first;
    cases.push({ name: `${section}_${name}`, rules });
    return `jump ${section}_${name}`;
  };
  const expand = (chain: string, rule: Rule): string[] => {
    if (typeof rule === "string") return [rule];
    const section = `${chain}_${rule.name}`;
    if ("values" in rule) {
      sets.set(section, `type ${rule.type}`);
      elements.set(section, new Map(rule.values.map((value) => [value, undefined])));
      return [...rule.rulesOf(`@${section}`)];
    }
    const key = `${rule.condition} ${rule.field}`.trim();
    const verdicts = rule.cases.map((one) => ({ values: one.values, verdict: verdictOf(section, one) }));
    if (!usesMaps) return verdicts.map(({ values, verdict }) => `${key} { ${values.join(", ")} } ${verdict}`);
    const count = verdicts.reduce((sum, { values }) => sum + values.length, 0);
    // The kernel can't change a map's size, so a larger one has another name.
    const isSmall = count <= linkEntriesMax;
    const map = `by_${section}${isSmall ? "" : "_large"}`;
    sets.set(map, `type ${rule.type} : verdict${isSmall ? `; ${ofLinksSize}` : ""}`);
    elements.set(map, new Map(verdicts.flatMap(({ values, verdict }) => values.map((value) => [value, verdict]))));
    // A comparison is faster. The map stays, because a packet that is under way during a change may still meet the look-up.
    const [only] = verdicts;
    if (count === 1 && !rule.field.includes(" . ")) return [`${key} ${only?.values[0]} ${only?.verdict}`];
    return [`${key} vmap @${map}`];
  };
  const chains = hooks.map((hook) => ({ ...hook, rules: hook.rules.flatMap((rule) => expand(hook.name, rule)) }));
  return { chains: [...chains, ...cases], sets, elements };
}
