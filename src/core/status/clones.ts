/** The finding about hosts that are refused because another host has their name. Pure. */
import { troublesIn } from "../api/cause.ts";
import type { Facts } from "./facts.ts";
import type { Observation } from "./observation.ts";
import { subject } from "./words.ts";

export const cloneCause = "name-in-use";

export function clones({ nodes }: Facts): Observation | undefined {
  const [first, ...others] = [...(nodes?.gateways ?? []), ...(nodes?.instances ?? [])].flatMap((node) =>
    troublesIn(node).flatMap(({ cause, text }) => (cause === cloneCause ? [{ name: node.name, text }] : [])),
  );
  if (first === undefined) return undefined;
  const names = others.map(({ name }) => name);
  const more = names.length === 0 ? "" : ` ${subject(names, "has", "have")} such a rival too.`;
  return {
    text: `${first.name}: ${first.text}.${more}`,
    next: 'stop baton on a clone, or join it under another name. For a replacement, see "Two hosts have the same name" in docs/runbook.md',
    causes: [cloneCause],
  };
}
