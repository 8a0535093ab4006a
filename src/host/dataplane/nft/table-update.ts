/** Renders the commands that bring one of baton's tables from the objects that it has to those that it should have. */

/** Names of the chains, sets and counters that a table in the kernel has. */
export interface TableObjects {
  readonly chains: readonly string[];
  readonly sets: readonly string[];
  readonly counters: readonly string[];
  /** The rules of each chain, if this process has written them and no other program has changed the table since. */
  readonly rules?: ReadonlyMap<string, readonly string[]>;
  /** Likewise the elements of the verdict maps, which are among the sets. */
  readonly maps?: ReadonlyMap<string, VerdictMap>;
}

export const noObjects: TableObjects = { chains: [], sets: [], counters: [] };

export interface Chain<Rule = string> {
  readonly name: string;
  /** Hook of a base chain; absent for other chains. */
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
 * Writes the chains whose rules differ or are not known. Sets and counters that are still wanted keep their content
 * (invariant D6).
 */
export function renderUpdate(
  table: string,
  content: TableContent,
  present: TableObjects,
  wanted: TableObjects = objectsOf(content),
): string {
  const known = present.rules === undefined ? noObjects : present;
  const chains = content.chains.filter(({ name, rules }) => !areSame(rules, known.rules?.get(name)));
  const staleChains = without(present.chains, wanted.chains);
  const knownChains = new Set(known.chains);
  const elements = elementChanges(table, content, present);
  const lines = [
    `add table ${table}`,
    ...chains
      .filter(({ name }) => !knownChains.has(name))
      .map(({ name, hook }) => `add chain ${table} ${name}${hook === undefined ? "" : ` { ${hook}; policy accept; }`}`),
    ...[...staleChains, ...chains.map(({ name }) => name)].map((name) => `flush chain ${table} ${name}`),
    ...elements.removals,
    ...staleChains.map((name) => `delete chain ${table} ${name}`),
    ...without(present.sets, wanted.sets).map((name) => `delete set ${table} ${name}`),
    ...without(present.counters, wanted.counters).map((name) => `delete counter ${table} ${name}`),
    ...without(wanted.sets, known.sets).map((name) => {
      const definition = content.sets.get(name) ?? `type ${content.maps?.get(name)?.type} : verdict`;
      return `add ${kindOfSet(definition)} ${table} ${name} { ${definition}; }`;
    }),
    ...without(wanted.counters, known.counters).map((name) => `add counter ${table} ${name}`),
    ...elements.additions,
    ...chains.flatMap((chain) => chain.rules.map((rule) => `add rule ${table} ${chain.name} ${rule}`)),
  ];
  return `${lines.join("\n")}\n`;
}

/** The kernel deletes a chain only if no element leads to it. */
function elementChanges(
  table: string,
  { maps = new Map() }: TableContent,
  present: TableObjects,
): { readonly removals: readonly string[]; readonly additions: readonly string[] } {
  const missingIn = (other: VerdictMap | undefined, map: VerdictMap): [key: string, verdict: string][] =>
    [...map.verdicts].filter(([key, verdict]) => other?.verdicts.get(key) !== verdict);
  const command = (verb: string, name: string, elements: readonly string[]): string[] =>
    elements.length === 0 ? [] : [`${verb} element ${table} ${name} { ${elements.join(", ")} }`];
  const removals = present.sets
    .filter((name) => name.startsWith("by_"))
    .flatMap((name) => {
      const known = present.maps?.get(name);
      if (known === undefined || !maps.has(name)) return `flush map ${table} ${name}`;
      const keys = missingIn(maps.get(name), known).map(([key]) => key);
      return command("delete", name, keys);
    });
  const additions = [...maps].flatMap(([name, map]) => {
    const elements = missingIn(present.maps?.get(name), map).map(([key, verdict]) => `${key} : ${verdict}`);
    return command("add", name, elements);
  });
  return { removals, additions };
}

export const kindOfSet = (definition: string): "map" | "set" => (definition.includes(" : ") ? "map" : "set");

/** These commands also succeed if there is no such table. */
export function removeTable(table: string): string {
  return `add table ${table}\ndelete table ${table}\n`;
}

export function objectsOf({ chains, sets, counters, maps = new Map() }: TableContent): TableObjects {
  const rules = new Map(chains.map((chain) => [chain.name, chain.rules]));
  return { chains: [...rules.keys()], sets: [...sets.keys(), ...maps.keys()], counters, rules, maps };
}

function areSame(rules: readonly string[], others: readonly string[] | undefined): boolean {
  return rules === others || (rules.length === others?.length && rules.every((rule, at) => rule === others[at]));
}

function without(names: readonly string[], others: readonly string[]): readonly string[] {
  const excluded = new Set(others);
  return names.filter((name) => !excluded.has(name));
}
