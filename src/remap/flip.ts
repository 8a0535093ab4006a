/**
 * The flip, which is the first stage of the switch: the edge begins to deliver new connections to the target.
 * For the gateways, edges/gateway-orders.ts changes the mapping.
 */
import { edgeOf } from "./edges/edges.ts";
import type { RemapState } from "./record.ts";
import { awaiting, type Context, enter, passTo, type Step, stay } from "./transition.ts";

export function observeFlip(state: RemapState, context: Context): Step {
  const edge = edgeOf(state.record);
  const flip = edge.flip(state, context.view);
  if ("refusal" in flip) return enter(state, { kind: "aborting", why: flip.refusal }, context);
  const waiting = awaiting(state, flip.waits, context);
  if (flip.waits.length > 0) return stay(waiting, flip.effects);
  // An entry that makes the flip can't be held back, so a new leader must find the next stage in the store.
  if (edge.entry === "same") return enter(waiting, { kind: "switching", stage: "return" }, context);
  return passTo(waiting, "return");
}
