/** The finding about failovers that abort. Pure. */
import { troublesIn } from "../api/cause.ts";
import type { Facts } from "./facts.ts";
import type { Observation } from "./observation.ts";
import { count } from "./words.ts";

export const abortedCause = "failover-aborted";

/** The trouble is listed at the failed holder, whose agent need not be connected. */
export function failoversAbort({ nodes }: Pick<Facts, "nodes">): Observation | undefined {
  const [first, ...others] = (nodes?.instances ?? []).flatMap(troublesIn).filter(({ cause }) => cause === abortedCause);
  if (first === undefined) return undefined;
  const more = others.length === 0 ? "" : ` baton instances  lists ${count(others.length, "further case")}.`;
  return {
    text: `${first.text}.${more}`,
    next: "mend that cause; baton keeps trying. Or move the address by hand:  baton remap ADDRESS --to HOST --no-follow",
    causes: [abortedCause],
  };
}
