/** The warnings of `--standby` about deaths that the address would not survive. */
import type { AddressView } from "../../../src/core/api/views.ts";
import { failoverRisks, needsLeader } from "../../../src/core/status/failover-risks.ts";
import { judge } from "../../../src/core/status/judge.ts";
import type { Shell } from "../shell.ts";
import { gatherFacts } from "./gather.ts";

export async function gatherRisks(
  shell: Shell,
  endpoints: readonly string[],
  views: readonly AddressView[],
): Promise<string[]> {
  const atRisk = views.filter(needsLeader);
  if (atRisk.length === 0) return [];
  // The setting is stored, so a cluster that does not answer is no failure of the command.
  const facts = await gatherFacts(shell, endpoints).catch(() => undefined);
  if (facts === undefined) return [];
  const { singleFailures } = judge(facts);
  return [...new Set(atRisk.flatMap((view) => failoverRisks(view, singleFailures)))];
}
