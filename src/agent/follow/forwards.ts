/** Determines from a state whose flows this instance forwards. Pure. */
import type { IpAddress } from "../../core/flow/address.ts";
import type { Forward } from "../../core/flow/events.ts";
import type { AgentState } from "../../core/node/state.ts";

/** Leaves out addresses whose opens are held: their packets may still reach the owner without this instance. */
export function forwardsByShard(
  state: Pick<AgentState, "addresses">,
  shardsOf: (address: IpAddress) => readonly number[],
): ReadonlyMap<number, readonly Forward[]> {
  const forwards = new Map<number, Forward[]>();
  for (const { address, follows, holdOpens } of state.addresses) {
    if (holdOpens) continue;
    for (const { owner } of follows) {
      for (const shard of shardsOf(address)) forwards.set(shard, [...(forwards.get(shard) ?? []), { address, owner }]);
    }
  }
  return forwards;
}
