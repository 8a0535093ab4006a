/**
 * Splits long chains, so that a change of one address rewrites few rules. The chain jumps to *sections*, which are chains with
 * some of its consecutive rules. Their content decides where sections end, so a new rule changes only its own section.
 */
import { fnv1a32 } from "../../../core/flow/shard.ts";
import type { Chain } from "./table-update.ts";

/** A shorter chain stays whole, because each jump adds cost to a packet. */
const wholeRulesMax = 128;
const sectionRulesMean = 31;
const sectionRulesMin = 4;
/** In a section, these verdicts would end only the section instead of the chain. */
const endsChain = /\b(?:goto|return|vmap)\b/;

/** Returns the chain and its sections. Packets meet the same rules in the same order. */
export function splitLongChain(chain: Chain): readonly Chain[] {
  if (chain.rules.length <= wholeRulesMax) return [chain];
  const sections = new Map<string, Chain>();
  const rules = runsOf(chain.rules).flatMap((run) => {
    if (run.length < sectionRulesMin) return run;
    const name = `${chain.name}_section_${fnv1a32(run[0] ?? "").toString(16)}`;
    if (sections.has(name)) return run;
    sections.set(name, { name, rules: run });
    return `jump ${name}`;
  });
  return [{ ...chain, rules }, ...sections.values()];
}

/** A rule that must stay in the chain is a run of its own. */
function runsOf(rules: readonly string[]): readonly (readonly string[])[] {
  const runs: string[][] = [[]];
  for (const rule of rules) {
    if (endsChain.test(rule)) runs.push([rule], []);
    else if (fnv1a32(rule) % sectionRulesMean === 0) runs.push([rule]);
    else runs.at(-1)?.push(rule);
  }
  return runs;
}
