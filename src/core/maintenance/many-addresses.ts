/** Keeps the output about many addresses short, in pairs and in clusters (SPEC Z40). */
import { formatCount } from "../api/units.ts";

/** Up to this number, each address has lines of its own. */
export const namedMax = 10;

export const areMany = ({ length }: { readonly length: number }): boolean => length > namedMax;

export function shortList(addresses: readonly string[]): string {
  const more = areMany(addresses) ? ` and ${addresses.length - namedMax} more` : "";
  return `${addresses.slice(0, namedMax).join(" ")}${more}`;
}

/** Many addresses get only their number. */
export function subjectOf(addresses: readonly string[]): string {
  return areMany(addresses) ? `${formatCount(addresses.length)} addresses` : addresses.join(" ");
}

/** Returns the lines of the first exceptions, and where to find the others. */
export function firstExceptions(lines: readonly string[], command: string): string[] {
  const more = areMany(lines) ? [`and ${formatCount(lines.length - namedMax)} more: see  ${command}`] : [];
  return [...lines.slice(0, namedMax), ...more];
}
