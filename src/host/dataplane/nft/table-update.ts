/** Renders the commands that bring one of baton's tables from the objects that it has to those that it should have. */

/** Names of the chains, sets and counters that a table in the kernel has. */
export interface TableObjects {
  readonly chains: readonly string[];
  readonly sets: readonly string[];
  readonly counters: readonly string[];
  /** The rules of each chain, if this process has written them and no other program has changed the table since. */
  readonly rules?: ReadonlyMap<string, readonly string[]>;
  /** Likewise {@link TableContent.elements}. */
  readonly elements?: ReadonlyMap<string, Elements>;
}

export const noObjects: TableObjects = { chains: [], sets: [], counters: [] };

export interface Chain<Rule = string> {
  readonly name: string;
  /**
   * Hook of a base chain; absent for other chains. The kernel can't change a chain's hook or priority, and an agent inherits the
   * chains of another version. So another hook or priority needs another name.
   */
  readonly hook?: string;
  readonly rules: readonly Rule[];
}

/** The value of each key; undefined in a set that is no map. */
export type Elements = ReadonlyMap<string, string | undefined>;

export interface TableContent {
  readonly chains: readonly Chain[];
  /** Definitions by name. */
  readonly sets: ReadonlyMap<string, string>;
  readonly counters: readonly string[];
  /** The whole content of those sets that no packet and no other code changes. The name of a verdict map begins with `by_`. */
  readonly elements?: ReadonlyMap<string, Elements>;
}

/**
 * The commands in three steps, each of which may be empty. A packet that has entered a hook before a commit meets the new elements,
 * but finds new chains and deleted maps empty. So each step needs a transaction of its own if packets pass the table.
 */
export interface TableUpdate {
  readonly table: string;
  /** Adds the sets, elements and chains that the new rules need. No packet reaches these chains yet. */
  readonly preparation: string;
  /** Changes what happens to packets. */
  readonly change: string;
  /** Deletes what only the old rules needed. */
  readonly removal: string;
  /** What the table has before the steps, and after them. */
  readonly present: TableObjects;
  readonly wanted: TableObjects;
}

type Step = "preparation" | "change" | "removal";
type Command = readonly [step: Step, text: string];

/** The whole update as one transaction. */
export function renderUpdate(table: string, content: TableContent, present: TableObjects): string {
  return `add table ${table}\n${textOf(commandsOf(table, content, present))}`;
}

export function updateOf(table: string, whole: TableContent, present: TableObjects): TableUpdate {
  const content = withoutIdleMaps(whole, present);
  const steps = Map.groupBy(commandsOf(table, content, present), ([step]) => step);
  const [preparation = [], change = [], removal = []] = [
    steps.get("preparation"),
    steps.get("change"),
    steps.get("removal"),
  ];
  return {
    table,
    preparation: preparation.length === 0 ? "" : `add table ${table}\n${textOf(preparation)}`,
    change: `add table ${table}\n${textOf(change)}`,
    removal: textOf(removal),
    present,
    wanted: objectsOf(content),
  };
}

/**
 * Leaves out the verdict maps that no rule names, because nft 1.0 can't load a listing in JSON that has one. A map that the present
 * rules name stays until the next update, for the packets that are under way.
 */
function withoutIdleMaps(content: TableContent, present: TableObjects): TableContent {
  const rules = [...content.chains.flatMap((chain) => chain.rules), ...[...(present.rules?.values() ?? [])].flat()];
  const named = new Set(rules.flatMap((rule) => /vmap @(\w+)$/.exec(rule)?.[1] ?? []));
  const mayBeNamed = new Set(present.rules === undefined ? present.sets : []);
  const isKept = ([name]: readonly [string, unknown]): boolean =>
    !isVerdictMap(name) || named.has(name) || mayBeNamed.has(name);
  return {
    ...content,
    sets: new Map([...content.sets].filter(isKept)),
    elements: new Map([...(content.elements ?? [])].filter(isKept)),
  };
}

/** The update after which the kernel has no such table. `present`: undefined if it has none now. */
export function removalOf(table: string, present: TableObjects | undefined): TableUpdate {
  const change = present === undefined ? "" : removeTable(table);
  return { table, preparation: "", change, removal: "", present: present ?? noObjects, wanted: noObjects };
}

/**
 * Writes the chains whose rules differ or are not known. Sets and counters that are still wanted keep their content
 * (invariant D6).
 */
function commandsOf(table: string, content: TableContent, present: TableObjects): Command[] {
  const known = present.rules === undefined ? noObjects : present;
  const wanted = objectsOf(content);
  const presentChains = new Set(present.chains);
  const knownChains = new Set(known.chains);
  const chains = content.chains.filter(({ name, rules }) => !areSame(rules, known.rules?.get(name)));
  /** How many rules stay, because the others only follow them. */
  const keptOf = ({ name, rules }: Chain): number => {
    const before = known.rules?.get(name) ?? [];
    return areSame(rules.slice(0, before.length), before) ? before.length : 0;
  };
  const stepOf = ({ name, hook }: Chain): Step =>
    hook === undefined && !presentChains.has(name) ? "preparation" : "change";
  const staleChains = without(present.chains, wanted.chains);
  const staleSets = without(present.sets, wanted.sets);
  const elements = elementCommands(table, content, present);
  const each = (step: Step, verb: string, names: readonly string[]): Command[] =>
    names.map((name) => [step, `${verb} ${table} ${name}`]);
  return [
    ...chains
      .filter(({ name }) => !knownChains.has(name))
      .map((chain): Command => {
        const options = chain.hook === undefined ? "" : ` { ${chain.hook}; policy accept; }`;
        return [stepOf(chain), `add chain ${table} ${chain.name}${options}`];
      }),
    ...each("change", "flush chain", staleChains),
    ...chains.flatMap((chain) => each(stepOf(chain), "flush chain", keptOf(chain) === 0 ? [chain.name] : [])),
    ...elements.removals,
    // The kernel deletes a chain only if no element leads to it.
    ...each("removal", "flush map", staleSets.filter(isVerdictMap)),
    ...each("removal", "delete chain", staleChains),
    ...each("removal", "delete set", staleSets),
    ...each("removal", "delete counter", without(present.counters, wanted.counters)),
    ...without(wanted.sets, known.sets).map((name): Command => {
      const definition = content.sets.get(name) ?? "";
      return ["preparation", `add ${kindOfSet(definition)} ${table} ${name} { ${definition}; }`];
    }),
    ...each("preparation", "add counter", without(wanted.counters, known.counters)),
    ...elements.additions,
    ...chains.flatMap((chain) =>
      chain.rules
        .slice(keptOf(chain))
        .map((rule): Command => [stepOf(chain), `add rule ${table} ${chain.name} ${rule}`]),
    ),
  ];
}

/** A set whose content is not known is written anew, unless its elements have counters. */
function elementCommands(
  table: string,
  { sets, elements = new Map() }: TableContent,
  present: TableObjects,
): { readonly removals: readonly Command[]; readonly additions: readonly Command[] } {
  const removals: Command[] = [];
  const additions: Command[] = [];
  const presentSets = new Set(present.sets);
  for (const [name, wanted] of elements) {
    const command = (step: Step, verb: string, items: readonly string[]): Command[] =>
      items.length === 0 ? [] : [[step, `${verb} element ${table} ${name} { ${items.join(", ")} }`]];
    const definition = sets.get(name) ?? "";
    const exists = presentSets.has(name);
    const known = present.elements?.get(name);
    const isFlushed = exists && known === undefined && !hasCounters(definition);
    if (isFlushed) removals.push(["change", `flush ${kindOfSet(definition)} ${table} ${name}`]);
    const outdated = missingIn(wanted, known).map(([key]) => key);
    removals.push(...command("change", "delete", outdated));
    const isLive = isFlushed || (exists && isVerdictMap(name));
    const stepOf = ([key]: Element): Step => (isLive || known?.has(key) ? "change" : "preparation");
    for (const [step, added] of Map.groupBy(missingIn(known, wanted), stepOf))
      additions.push(...command(step, "add", added.map(elementText)));
  }
  return { removals, additions };
}

type Element = readonly [key: string, value: string | undefined];

function missingIn(others: Elements | undefined, elements: Elements | undefined): Element[] {
  return [...(elements ?? [])].filter(([key, value]) => !others?.has(key) || others.get(key) !== value);
}

const elementText = ([key, value]: Element): string => (value === undefined ? key : `${key} : ${value}`);
const textOf = (commands: readonly Command[]): string => commands.map(([, text]) => `${text}\n`).join("");
const isVerdictMap = (name: string): boolean => name.startsWith("by_");
const hasCounters = (definition: string): boolean => definition.split("; ").includes("counter");

export const kindOfSet = (definition: string): "map" | "set" => (definition.includes(" : ") ? "map" : "set");

/** These commands also succeed if there is no such table. */
export function removeTable(table: string): string {
  return `add table ${table}\ndelete table ${table}\n`;
}

export function objectsOf({ chains, sets, counters, elements = new Map() }: TableContent): TableObjects {
  const rules = new Map(chains.map((chain) => [chain.name, chain.rules]));
  return { chains: [...rules.keys()], sets: [...sets.keys()], counters, rules, elements };
}

function areSame(rules: readonly string[], others: readonly string[] | undefined): boolean {
  return rules === others || (rules.length === others?.length && rules.every((rule, at) => rule === others[at]));
}

function without(names: readonly string[], others: readonly string[]): readonly string[] {
  const excluded = new Set(others);
  return names.filter((name) => !excluded.has(name));
}
