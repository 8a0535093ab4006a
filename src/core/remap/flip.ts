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
  if ("refusal" in flip) return enter(state, { kind: "aborting", why: flip.refusal }, context, flip.noted);
  const waiting = awaiting(state, flip.waits, context);
  if (waiting.live.waits.length > 0) return stay(waiting, flip.effects);
  if (edge.storesReturn) return enter(waiting, { kind: "switching", stage: "return" }, context, flip.noted);
  return passTo(waiting, "return");
}
