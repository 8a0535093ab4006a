/** The finding about clients that are not served after a move. Pure. */
import { troublesIn } from "../api/cause.ts";
import type { Facts } from "./facts.ts";
import { count } from "./words.ts";

export const unservedCause = "clients-unserved";

export function clientsUnserved({ nodes }: Facts) {
  const [first, ...others] = (nodes?.instances ?? []).flatMap((instance) =>
    troublesIn(instance).flatMap(({ cause, text }) => (cause === unservedCause ? `At ${instance.name}, ${text}.` : [])),
  );
  if (first === undefined) return undefined;
  const more = others.length === 0 ? "" : ` baton instances  lists ${count(others.length, "further case")}.`;
  return {
    text: `${first}${more}`,
    next: '"Clients are not served" in docs/runbook.md',
    causes: [unservedCause] as const,
  };
}
