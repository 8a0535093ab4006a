/**
 * Lets a packet find the rules of its address or link by one look-up, however many others the host has (invariant D46).
 *
 * A hook lists the rules of all addresses with {@link each}. Such a rule names its address or link in a match, its *key*.
 * {@link withLookUps} moves the rules of each key to a chain of their own, and puts a verdict map in their place. A change of
 * one address then rewrites only its chains and its elements.
 *
 * The maps have names. If a transaction replaced an anonymous one, a packet that is under way could miss an unchanged element.
 */
import { Memo } from "./memo.ts";
import type { Chain, VerdictMap } from "./table-update.ts";

/** Rules of several addresses or links. The order of the groups does not matter, and that within a group does. */
interface Groups {
  readonly name: string;
  readonly groups: readonly (readonly string[])[];
}

/** Rules without a key. Only packets that `guard` matches can meet one of them. */
interface Guarded {
  readonly name: string;
  readonly guard: string;
  readonly rules: readonly string[];
}

export type Rule = string | Groups | Guarded;

/** A base chain, or a chain that only `goto` leads to. A packet that reaches its end is accepted. */
export type HookChain = Chain<Rule>;

/** @param name unique within the chain */
export function each<T>(name: string, items: readonly T[], rulesOf: (item: T) => string | readonly string[]): Rule[] {
  const groups = items
    .map((item) => rulesOf(item))
    .map((rules) => (typeof rules === "string" ? [rules] : rules))
    .filter((rules) => rules.length > 0);
  return groups.length > 1 ? [{ name, groups }] : groups.flat();
}

/** Lets all other packets pass the rules with one comparison. */
export function onlyFor(name: string, guard: string, rules: readonly string[]): Rule[] {
  return rules.length > 1 ? [{ name, guard, rules }] : [...rules];
}

const address = (version: string): string => `(?:ct (?:original|reply) )?ip${version} [sd]addr`;

/** What a key can compare. If several keys of a rule tell its group from the others, the first one here counts. */
const fields = [
  { type: "mark", field: "meta mark & 0x[0-9a-f]+", value: "== (0x[0-9a-f]+)" },
  { type: "ipv4_addr", field: address(""), value: "([0-9.]+)" },
  { type: "ipv6_addr", field: address("6"), value: "([0-9a-f:.]+)" },
  { type: "classid", field: "meta priority", value: "([0-9a-f]+:[0-9a-f]+)" },
  { type: "ifname", field: "[io]ifname", value: '("(?:baton|tun)[0-9]+")' },
  { type: "inet_service", field: "tcp [sd]port", value: "([0-9]+)" },
] as const;

const keyPattern = new RegExp(
  `(?<=^| )(?:${fields.map((one) => `(${one.field}) ${one.value}`).join("|")})(?= |$)`,
  "g",
);
/** A match after such a statement can't be a key, because the statement runs even if the match fails. */
const statement = /(?:^| )(?:set|add|update|delete|counter|limit|log|notrack|dup|fwd|snat|reject)(?= |$)/;
const finalVerdict = /(?:^| )((?:goto|jump) \w+|accept|drop)$/;

interface Key {
  readonly text: string;
  readonly field: string;
  readonly value: string;
  /** Index in {@link fields}. */
  readonly kind: number;
  /** The value as a part of a name. */
  readonly name: string;
}

export interface ParsedRule {
  readonly text: string;
  readonly keys: readonly Key[];
  readonly verdict: string | undefined;
  /** The rule without its verdict, if that is all it does. */
  readonly matches: string | undefined;
}

interface Keyed {
  readonly rule: ParsedRule;
  readonly key: Key | undefined;
}

/** Consecutive rules of each group that compare the same field. It becomes one look-up. */
interface Stage {
  /** Orders the stages. It depends on no other group, so the names of a group's chains don't either. */
  readonly round: number;
  readonly field: string;
  readonly rules: Keyed[];
}

export interface Compiled {
  readonly chains: readonly Chain[];
  readonly maps: ReadonlyMap<string, VerdictMap>;
}

/** Each packet meets the same rules as in the given chains, and those of one group in the same order. */
export function withLookUps(hooks: readonly HookChain[], memo: Memo<ParsedRule> = new Memo()): Compiled {
  const chains = new Map<string, Chain>();
  const maps = new Map<string, VerdictMap>();
  const parsed = (rules: readonly string[]): ParsedRule[] => rules.map((rule) => memo.get(rule, () => parse(rule)));

  /** After `jump`, the end of a chain that `goto` has led to would return to the hook. */
  const ending = ({ text, verdict }: ParsedRule): string => {
    if (!verdict?.startsWith("goto ")) return text;
    const target = verdict.slice("goto ".length);
    const name = `${target}_and_accept`;
    chains.set(name, { name, rules: [`jump ${target}`, "accept"] });
    return `${text}_and_accept`;
  };
  const jumpTo = (name: string, rules: readonly ParsedRule[]): string => {
    chains.set(name, { name, rules: rules.map(ending) });
    return `jump ${name}`;
  };
  const lookUp = (section: string, { round, field, rules }: Stage): readonly string[] => {
    const cases = [...Map.groupBy(rules, ({ key }) => key?.value ?? "")];
    const type = fields[rules[0]?.key?.kind ?? -1]?.type;
    if (type === undefined || cases.length === 1) return [...new Set(rules.map(({ rule }) => rule.text))];
    const name = `${section}_${round}_${asName(field)}`;
    const condition = cases.length === rules.length ? commonCondition(rules) : undefined;
    const verdicts = cases.map(([value, own]): [string, string] => {
      const [first] = own;
      if (condition !== undefined) return [value, first?.rule.verdict ?? ""];
      return [
        value,
        jumpTo(
          `${name}_${first?.key?.name}`,
          own.map(({ rule }) => rule),
        ),
      ];
    });
    maps.set(`by_${name}`, { type, verdicts: new Map(verdicts) });
    return [`${condition ? `${condition} ` : ""}${field} vmap @by_${name}`];
  };
  const expand = (chain: string, rule: Rule): readonly string[] => {
    if (typeof rule === "string") return [rule];
    const section = `${chain}_${rule.name}`;
    if ("guard" in rule) return [`${rule.guard} ${jumpTo(section, parsed(rule.rules))}`];
    const stages = stagesOf(rule.groups.map(parsed));
    const hasChoice = stages.some(({ rules }) => rules.some(({ key }) => key?.value !== rules[0]?.key?.value));
    return hasChoice ? stages.flatMap((stage) => lookUp(section, stage)) : rule.groups.flat();
  };

  const expanded = hooks.map((hook) =>
    hook.rules.every((rule) => typeof rule === "string")
      ? (hook as Chain)
      : { ...hook, rules: hook.rules.flatMap((rule) => expand(hook.name, rule)) },
  );
  memo.sweep();
  return { chains: [...expanded, ...chains.values()], maps };
}

/** Lists all rules in their hooks. Agents up to version 0.6.0 can replace only such a table, because they don't empty its maps. */
export function withoutLookUps(hooks: readonly HookChain[]): Compiled {
  const listed = (rule: Rule): readonly string[] => {
    if (typeof rule === "string") return [rule];
    return "guard" in rule ? rule.rules : rule.groups.flat();
  };
  return { chains: hooks.map((hook) => ({ ...hook, rules: hook.rules.flatMap(listed) })), maps: new Map() };
}

function stagesOf(groups: readonly (readonly ParsedRule[])[]): Stage[] {
  const stages: Stage[] = [];
  for (const group of withKeys(groups)) {
    let round = 0;
    let before: Keyed | undefined;
    for (const keyed of group) {
      const field = keyed.key?.field ?? "";
      // A rule may change the field, so another value of it needs another look-up.
      if (before !== undefined && keyed.key?.text !== before.key?.text && field <= (before.key?.field ?? "")) round++;
      let stage = stages.find((known) => known.round === round && known.field === field);
      if (stage === undefined) {
        stage = { round, field, rules: [] };
        stages.push(stage);
      }
      stage.rules.push(keyed);
      before = keyed;
    }
  }
  return stages.sort((a, b) => a.round - b.round || (a.field < b.field ? -1 : 1));
}

/** Gives each rule the key that the fewest groups share. */
function withKeys(groups: readonly (readonly ParsedRule[])[]): Keyed[][] {
  const users = new Map<string, Set<unknown>>();
  if (groups.some((group) => group.some(({ keys }) => keys.length > 1)))
    for (const group of groups)
      for (const { keys } of group)
        for (const { text } of keys) users.set(text, (users.get(text) ?? new Set()).add(group));
  const countOf = ({ text }: Key): number => users.get(text)?.size ?? 0;
  const rarest = (keys: readonly Key[]): Key | undefined =>
    keys.length > 1 ? keys.reduce((best, key) => (countOf(key) < countOf(best) ? key : best)) : keys[0];
  return groups.map((group) => group.map((rule) => ({ rule, key: rarest(rule.keys) })));
}

function parse(text: string): ParsedRule {
  const firstStatement = statement.exec(text);
  const keys = Array.from(text.slice(0, firstStatement?.index).matchAll(keyPattern), (found): Key => {
    const kind = fields.findIndex((_, index) => found[2 * index + 1] !== undefined);
    const value = found[2 * kind + 2] ?? "";
    return { text: found[0], field: found[2 * kind + 1] ?? "", value, kind, name: asName(value) };
  });
  const last = finalVerdict.exec(text);
  const matches = firstStatement === null && last !== null ? text.slice(0, last.index) : undefined;
  return { text, keys: keys.sort((a, b) => a.kind - b.kind), verdict: last?.[1], matches };
}

/** The other matches, if the rules differ only in their keys and verdicts. The map can then hold the verdicts themselves. */
function commonCondition(rules: readonly Keyed[]): string | undefined {
  const conditionOf = ({ rule: { matches }, key }: Keyed): string | undefined =>
    matches === undefined ? undefined : ` ${matches} `.replace(` ${key?.text} `, " ").trim();
  const first = rules[0] && conditionOf(rules[0]);
  return first !== undefined && rules.every((one) => conditionOf(one) === first) ? first : undefined;
}

function asName(text: string): string {
  return text.replaceAll(/"| & .*/g, "").replaceAll(/\W/g, "_");
}
