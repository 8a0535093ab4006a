/** The flows of all owners at one address, for many look-ups. Valid until the next change. */

import type { FlowSlot, OwnedSlab } from "./owner-index.ts";
import type { FlowFacts } from "./slab-view.ts";

/** Location of a live flow, and the instance that forwards it, if there is one. */
export interface FoundPlace extends FlowSlot {
  readonly via: string | undefined;
}

export class AddressFlows {
  readonly #owners: readonly OwnedSlab[];
  readonly #vias: ReadonlyMap<string, string> | undefined;

  constructor(owners: readonly OwnedSlab[], vias: ReadonlyMap<string, string> | undefined) {
    this.#owners = owners;
    this.#vias = vias;
  }

  /**
   * Finds a live flow by its key, given as words without the public address. Two owners can report the same key: one
   * has an old flow that ended unnoticed, the other a new flow of the same peer and port after the address has moved.
   * The flow with the higher generation is returned, then the one that was reported last.
   */
  find(words: Uint32Array, at = 0): FoundPlace | undefined {
    let best: FoundPlace | undefined;
    for (const { owner, slab } of this.#owners) {
      const slot = slab.slotOf(words, at);
      if (slot === undefined) continue;
      if (best === undefined || isYounger(slab.factsAt(slot), best.slab.factsAt(best.slot)))
        best = { owner, slab, slot, via: this.#vias?.get(owner) };
    }
    return best;
  }
}

function isYounger(one: FlowFacts, other: FlowFacts): boolean {
  if (one.generation !== other.generation) return one.generation > other.generation;
  return one.changedAt > other.changedAt;
}
