/** `~SEQ(…)` and `~LST(…)` of keepalived.conf(5), which repeat the rest of a line with other parameters. Pure. */

export interface Repetition {
  readonly names: readonly string[];
  /** The parameters' values in each round. */
  readonly rounds: Iterable<readonly string[]>;
  readonly rest: string;
}

const itemsOf = (text: string): string[] => text.split(",").map((item) => item.trim());

/** Undefined if the line has neither form. */
export function parseRepetition(line: string): Repetition | undefined {
  const [, kind, inner = "", rest = ""] = /^~(SEQx?|LST)\s*\(([^)]*)\)\s*(.*)$/.exec(line) ?? [];
  if (kind === undefined) return undefined;
  if (kind === "LST") {
    const groups = Array.from(inner.matchAll(/\{([^}]*)\}/g), ([, group = ""]) => itemsOf(group));
    const [names = [], ...rounds] = groups.length > 0 ? groups : itemsOf(inner).map((item) => [item]);
    return { names, rounds, rest };
  }
  const [name = "", ...bounds] = itemsOf(inner);
  const numbers = bounds.map(integerOf);
  const last = numbers.pop() ?? Number.NaN;
  const [first = last < 0 ? -1 : 1, step = last < first ? -1 : 1] = numbers;
  const steps = (last - first) / step;
  if (numbers.length > 2 || !Number.isFinite(steps) || steps < 0) return undefined;
  function* rounds(): Generator<string[]> {
    for (let index = 0; index <= steps; index++) yield [(first + index * step).toString(kind === "SEQx" ? 16 : 10)];
  }
  return { names: [name], rounds: rounds(), rest };
}

/** Decimal, octal or hexadecimal, as in C. */
function integerOf(text: string): number {
  const [, sign, digits = "NaN"] = /^([+-]?)(0x[\da-f]+|\d+)$/i.exec(text) ?? [];
  return (sign === "-" ? -1 : 1) * Number(digits.replace(/^0(?=\d)/, "0o"));
}
