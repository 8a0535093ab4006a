/** The holder's probes and proofs are routed like followed packets, but no counter of followed packets may include them. */
import { hasRole, setRole } from "../nft/mark.ts";
import { when } from "../nft/matches.ts";
import type { RuleScope } from "./rule-scope.ts";

/** Postrouting, before every rule that tests the role. Only a packet that this host sends itself has no incoming device. */
export function markProbes({ heldLinks, host: { marks }, state, words }: RuleScope): readonly string[] {
  const isProbe = `${words.saddr} ${state.probeSource} meta iif 0 ${hasRole(marks, "followed")}`;
  return when(heldLinks.length > 0, `${isProbe} ${setRole(marks, "probe")}`);
}
