/**
 * The checklist before the flip, with the wrong order: it checks neither that the gateways accept E_T→P, nor that the
 * source still answers by its old path. swap-order.ts loads it instead of the right one.
 */
import * as right from "../../src/core/remap/checklist.ts";
import type { RemapState, Wait } from "../../src/core/remap/record.ts";
import type { View } from "../../src/core/remap/waits.ts";

// biome-ignore lint/performance/noBarrelFile: replaces the whole module
export * from "../../src/core/remap/checklist.ts";

export function armingWaits(state: RemapState, view: View): Wait[] {
  return right.armingWaits(state, view).filter(({ node }) => node === state.record.target);
}
