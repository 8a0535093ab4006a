/** Renders the commands that bring one of baton's tables from the objects that it has to those that it should have. */

/** Names of the chains, sets and counters that a table in the kernel has. */
export interface TableObjects {
  readonly chains: readonly string[];
  readonly sets: readonly string[];
  readonly counters: readonly string[];
  /** The rules of each chain, if this process has written them and no other program has changed the table since. */
  readonly rules?: ReadonlyMap<string, string>;
}

export const noObjects: TableObjects = { chains: [], sets: [], counters: [] };

export interface Chain {
  readonly name: string;
  /** Hook of a base chain; absent for other chains. */
  readonly hook?: string;
  readonly rules: readonly string[];
}

export interface TableContent {
  readonly chains: readonly Chain[];
  /** Definitions by name. */
  readonly sets: ReadonlyMap<string, string>;
  readonly counters: readonly string[];
}

/**
 * Writes the chains whose rules differ or are not known. Sets and counters that are still wanted keep their content
 * (invariant D6).
 */
export function renderUpdate(table: string, content: TableContent, present: TableObjects): string {
  const wanted = objectsOf(content);
  const known = present.rules === undefined ? noObjects : present;
  const chains = content.chains.filter(({ name }) => known.rules?.get(name) !== wanted.rules?.get(name));
  const staleChains = without(present.chains, wanted.chains);
  const lines = [
    `add table ${table}`,
    ...chains
      .filter(({ name }) => !known.chains.includes(name))
      .map(({ name, hook }) => `add chain ${table} ${name}${hook === undefined ? "" : ` { ${hook}; policy accept; }`}`),
    ...[...staleChains, ...chains.map(({ name }) => name)].map((name) => `flush chain ${table} ${name}`),
    ...staleChains.map((name) => `delete chain ${table} ${name}`),
    ...without(present.sets, wanted.sets).map((name) => `delete set ${table} ${name}`),
    ...without(present.counters, wanted.counters).map((name) => `delete counter ${table} ${name}`),
    ...without(wanted.sets, known.sets).map((name) => {
      const definition = content.sets.get(name) ?? "";
      return `add ${kindOfSet(definition)} ${table} ${name} { ${definition}; }`;
    }),
    ...without(wanted.counters, known.counters).map((name) => `add counter ${table} ${name}`),
    ...chains.flatMap((chain) => chain.rules.map((rule) => `add rule ${table} ${chain.name} ${rule}`)),
  ];
  return `${lines.join("\n")}\n`;
}

export const kindOfSet = (definition: string): "map" | "set" => (definition.includes(" : ") ? "map" : "set");

/** These commands also succeed if there is no such table. */
export function removeTable(table: string): string {
  return `add table ${table}\ndelete table ${table}\n`;
}

export function objectsOf({ chains, sets, counters }: TableContent): TableObjects {
  const rules = new Map(chains.map((chain) => [chain.name, chain.rules.join("\n")]));
  return { chains: [...rules.keys()], sets: [...sets.keys()], counters, rules };
}

function without(names: readonly string[], others: readonly string[]): readonly string[] {
  const excluded = new Set(others);
  return names.filter((name) => !excluded.has(name));
}
