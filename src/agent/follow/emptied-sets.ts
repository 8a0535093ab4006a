/**
 * Remembers which sets of followed flows were lost in a reboot or a flush, and suspends the policy for unknown packets
 * until they are filled again.
 *
 * Until the tracker has named the owner's flows again, an unknown packet most likely belongs to one of them. It goes to
 * the owner, whatever the policy says, as before the switch has settled (SPEC O6).
 */
import type { AgentState, Follow } from "../../core/node/state.ts";

export class EmptiedSets {
  readonly #loads: Set<string>;

  /** @param state the last state before the sets were lost; undefined if none were */
  constructor(state?: AgentState) {
    this.#loads = new Set(state?.addresses.flatMap((address) => address.follows.map(({ loadId }) => loadId)));
  }

  /** Notes that sets are filled again. Returns whether this changes the result of {@link spare}. */
  filled(loadIds: readonly string[]): boolean {
    return loadIds.filter((id) => this.#loads.delete(id)).length > 0;
  }

  /** The state to apply now: owners whose sets are not filled yet count as not settled. */
  spare(state: AgentState): AgentState {
    if (this.#loads.size === 0) return state;
    const sparing = (follow: Follow): Follow =>
      this.#loads.has(follow.loadId) ? { ...follow, settled: false } : follow;
    const addresses = state.addresses.map((address) => ({ ...address, follows: address.follows.map(sparing) }));
    return { ...state, addresses };
  }
}
