/** What the dry run of a drain or a resume says besides the plan. The commands, the library, gRPC and the console use it. */
import type { Check } from "../api/check.ts";
import { counted } from "../api/units.ts";
import type { HostFacts } from "./facts.ts";
import { shortList } from "./many-addresses.ts";

/** Only a move shows these faults, in a pair as in a cluster. */
export const untestedMove = "A dry run does not test the move itself, or whether the new host serves real clients.";

/** `checks`: those that no agent runs at the new host before the move begins. */
export function untestedNotice(checks: readonly Check[]): string[] {
  if (checks.length === 0) return [untestedMove];
  return [untestedMove, `It has not run the ${checks.length === 1 ? "check" : "checks"} ${shortList(checks)}.`];
}

export function leavingShardsNotice({ host, shards }: HostFacts): string[] {
  return shards === undefined || shards.leaving === 0
    ? []
    : [`${host} hands over ${counted(shards.leaving, "shard")}.`];
}
