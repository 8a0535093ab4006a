/** Lists and numbers in sentences. */

const namesMax = 3;

/** "a", "a and b", "a, b, c and 997 more". */
export function listed(names: readonly string[]): string {
  const unique = [...new Set(names)];
  const parts =
    unique.length > namesMax + 1 ? [...unique.slice(0, namesMax), `${unique.length - namesMax} more`] : unique;
  return parts.length < 2 ? parts.join("") : `${parts.slice(0, -1).join(", ")} and ${parts.at(-1)}`;
}

/** The names, and the form of the verb that suits their number. */
export function subject(names: readonly string[], one: string, several: string): string {
  return `${listed(names)} ${new Set(names).size === 1 ? one : several}`;
}

export function count(number: number, one: string, several = `${one}s`): string {
  return `${number} ${number === 1 ? one : several}`;
}
