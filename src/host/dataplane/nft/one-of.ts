/** The right side of a match. A single value is not written as a set, because it is compared much faster. */
export function oneOf(values: readonly (string | number)[]): string {
  return values.length === 1 ? `${values[0]}` : `{ ${values.join(", ")} }`;
}
