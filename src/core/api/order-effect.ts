/** Tells from remaps whether an operator's order has had its effect, for a caller that got no answer to it. */
import type { Remap } from "./remap.ts";

export type EndingOrder = "abort" | "cut" | "release";

/** Whether the remap has ended, or is ending, in the way that the order asks for. */
export function showsEffect(order: EndingOrder, { phase, outcome, policy }: Remap): boolean {
  switch (order) {
    case "abort":
      return phase === "aborted";
    case "cut":
      return phase === "finalizing" || outcome === "cut";
    case "release":
      return (phase === "finalizing" || phase === "completed") && policy.onDeadline === "keep";
    default:
      return order satisfies never;
  }
}

/** An abort after the flip starts a remap back to the source. `others`: remaps of the same address. */
export function remapBack({ source, target, generation }: Remap, others: readonly Remap[]): Remap | undefined {
  return others.find((other) => other.generation > generation && other.source === target && other.target === source);
}
