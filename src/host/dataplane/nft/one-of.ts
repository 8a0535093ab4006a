/** The right side of a match. A single value is not written as a set, because it is compared much faster. */
export function oneOf(values: readonly (string | number)[]): string {
  return values.length === 1 ? `${values[0]}` : `{ ${values.join(", ")} }`;
}

/** A rule has room for 128 expressions, and each comparison takes up to three. */
export const comparedPrefixesMax = 8;

/**
 * The match for a field whose address is in none of the prefixes. On Linux 6.18, a look-up in a set of prefixes can miss while a
 * transaction replaces its rule. So a few prefixes are compared one by one.
 */
export function inNoneOf(field: string, prefixes: readonly string[]): string {
  if (prefixes.length === 0 || prefixes.length > comparedPrefixesMax) return `${field} != ${oneOf(prefixes)}`;
  return prefixes.map((prefix) => `${field} != ${prefix}`).join(" ");
}
