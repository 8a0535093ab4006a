/** Says which death an address with standbys would not survive. */
import type { AddressView } from "../../../src/core/api/views.ts";
import { judge } from "../../../src/core/status/judge.ts";
import { listed } from "../../../src/core/status/words.ts";
import type { Shell } from "../shell.ts";
import { gatherFacts } from "./gather.ts";

export async function failoverRisks(shell: Shell, endpoints: readonly string[], view: AddressView): Promise<string[]> {
  const { address, instance, standbys = [], edge } = view;
  if (standbys.length === 0 || (edge?.name === "lan" && edge.tunnel !== true)) return [];
  // The setting is stored, so a cluster that does not answer is no failure of the command.
  const facts = await gatherFacts(shell, endpoints).catch(() => undefined);
  return (facts === undefined ? [] : judge(facts).singleFailures).flatMap(({ host, has, instances = [] }) =>
    instances
      .filter((name) => name === instance || standbys.includes(name))
      .map(
        (name) =>
          `${address} would not survive the death of ${name} while that holds it: its failover needs a leader, and ${host} has ${listed(has)}. baton status names the remedy`,
      ),
  );
}
