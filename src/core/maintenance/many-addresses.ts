/** Keeps the output about many addresses short, in pairs and in clusters (SPEC Z40). */
import { endCountsOf } from "../api/end-counts.ts";
import { type Closed, endedTexts, survivalText } from "../api/report.ts";
import { counted, formatCount } from "../api/units.ts";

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

export interface ManyProgress {
  readonly all: number;
  /** Includes those that have drained. */
  readonly moved: number;
  readonly drained: number;
  readonly failed?: number;
  /** With the UDP flows. */
  readonly connections: number;
}

export function progressText({ all, moved, drained, failed = 0, connections }: ManyProgress): string {
  const failures = failed > 0 ? `, ${formatCount(failed)} failed` : "";
  return `${formatCount(moved)} of ${formatCount(all)} addresses moved, ${formatCount(drained)} drained${failures}: ${counted(connections, "connection")} left`;
}

export interface Drained extends Closed {
  readonly target: string | undefined;
  readonly survived: number | undefined;
}

/** One sentence for each target of these addresses, whose drains have ended without a cut or a loss. */
export function drainedTexts(drains: readonly Drained[]): string[] {
  return Array.from(
    Map.groupBy(drains, ({ target }) => target),
    ([target, own]) => {
      const sum = (count: (one: Drained) => number): number => own.reduce((total, one) => total + count(one), 0);
      const survived = sum((one) => one.survived ?? Number.NaN);
      const fates = endedTexts({
        closed: sum(({ closed }) => closed),
        interrupted: sum(({ interrupted = 0 }) => interrupted),
        ...(own.some(({ ended }) => ended) && { ended: endCountsOf((kind) => sum(({ ended }) => ended?.[kind] ?? 0)) }),
      });
      const subject = `${formatCount(own.length)} ${own.length === 1 ? "address" : "addresses"}`;
      const went = target === undefined ? "left this host" : `moved to ${target}`;
      return `${subject} ${went} and drained: ${survivalText(Number.isNaN(survived) ? undefined : survived, fates)}.`;
    },
  );
}

/** Returns the lines of the first exceptions, and where to find the others. */
export function firstExceptions(lines: readonly string[], command: string): string[] {
  const more = areMany(lines) ? [`and ${formatCount(lines.length - namedMax)} more: see  ${command}`] : [];
  return [...lines.slice(0, namedMax), ...more];
}
