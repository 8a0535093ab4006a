/** Keeps the output about many addresses short. */

/** Up to this number, each address has lines of its own. */
export const namedMax = 10;

export function shortList(addresses: readonly string[]): string {
  const more = addresses.length > namedMax ? ` and ${addresses.length - namedMax} more` : "";
  return `${addresses.slice(0, namedMax).join(" ")}${more}`;
}
