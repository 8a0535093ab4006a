/** Follows an evacuation that the coordinators carry out, and each of its remaps. */

import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import { type EvacuationMove, movesIn, type PlannedMove } from "../../../src/core/api/evacuation.ts";
import { hasReached, type RemapGoal } from "../../../src/core/api/goal.ts";
import { withOptionNames } from "../../../src/core/api/option-names.ts";
import type { Remap } from "../../../src/core/api/remap.ts";

/** The state of one remap. `move` is the same object in all its states; an address can have several remaps. */
export type Progress =
  | { readonly kind: "waiting"; readonly move: PlannedMove }
  | { readonly kind: "moving"; readonly move: PlannedMove; readonly remap: Remap }
  /** The address had left the instance before its turn. */
  | { readonly kind: "gone"; readonly move: PlannedMove }
  /** The coordinators refused the remap. */
  | { readonly kind: "refused"; readonly move: PlannedMove; readonly message: string };

/** An evacuation, or the open remaps from an instance that has no address left to move. */
export type Followed = { readonly id: string } | { readonly underWay: readonly Remap[] };

/**
 * Resolves when every remap has reached the goal or has failed, with the reason if the evacuation was stopped. Rejects with
 * the abort reason.
 */
export async function follow(
  coordinators: BatonClient,
  followed: Followed,
  goal: RemapGoal,
  onProgress: (progress: Progress) => void,
  signal: AbortSignal,
): Promise<string | undefined> {
  const failure = new AbortController();
  const bounds = { signal: AbortSignal.any([failure.signal, signal]) };
  const watches: Promise<void>[] = [];
  const followRemap = async (move: PlannedMove, id: string): Promise<void> => {
    for await (const remap of coordinators.watchRemap(id, bounds)) {
      onProgress({ kind: "moving", move, remap });
      if (hasReached(remap, goal)) return;
    }
  };
  const watch = (move: PlannedMove, id: string): void =>
    void watches.push(followRemap(move, id).catch((error: unknown) => failure.abort(error)));
  let stopReason: string | undefined;
  if ("underWay" in followed) for (const remap of followed.underWay) watch(remap, remap.id);
  else {
    // The moves as they were first seen, and the numbers of those whose turn has come.
    let first: readonly EvacuationMove[] | undefined;
    const begun = new Set<number>();
    for await (const evacuation of coordinators.watchEvacuation(followed.id, bounds)) {
      if (first === undefined) for (const move of evacuation.moves) onProgress({ kind: "waiting", move });
      first ??= evacuation.moves;
      for (const [index, now] of evacuation.moves.entries()) {
        if (now.state === "waiting" || begun.has(index)) continue;
        begun.add(index);
        const move = first[index] ?? now;
        if (now.remap !== undefined) watch(move, now.remap);
        else if (now.error === undefined) onProgress({ kind: "gone", move });
        else onProgress({ kind: "refused", move, message: `${now.error.code}: ${withOptionNames(now.error.message)}` });
      }
      stopReason = evacuation.stopReason;
      if (movesIn("waiting", evacuation).length === 0) break;
    }
  }
  await Promise.all(watches);
  failure.signal.throwIfAborted();
  return stopReason;
}
