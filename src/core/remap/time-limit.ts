/**
 * The time limit of a phase before the flip. It counts from the last progress of an awaited agent, because a snapshot and its load
 * take longer with more connections and with a longer distance.
 */
import type { RemapState } from "./record.ts";
import { amend, type Context } from "./transition.ts";

/** Progress prolongs a phase to at most this multiple of its limit. */
const prolongationMax = 6;

/** Call it with the present waits. */
export function noteTransfers(state: RemapState, { view, now }: Context): RemapState {
  const { waits, transfers } = state.live;
  const awaited = waits.filter(({ kind }) => kind === "node").map(({ node }) => node);
  const counts = new Map(awaited.map((node) => [node, view.world.agents.get(node)?.status.flowsTransferred ?? 0]));
  const hasAdvanced = [...counts].some(([node, count]) => count > (transfers?.counts.get(node) ?? count));
  return amend(state, { transfers: { ...transfers, counts, ...(hasAdvanced && { advancedMs: now.monotonicMs }) } });
}

/** An agent of version 0.7.0 or older needs this much longer for a phase with each channel that it has. */
const channelMs = 100;

/** The limit for hosts with many open remaps. Whole seconds, because the error names the limit. */
export function withChannels({ record }: RemapState, { view }: Context, limitMs: number): number {
  const channels = [record.source, record.target].map(
    (name) => view.world.agents.get(name)?.applied?.links.length ?? 0,
  );
  return limitMs + 1_000 * Math.floor((Math.max(...channels) * channelMs) / 1_000);
}

/** How long the phase may last, from its beginning. */
export function prolongedMs({ live: { enteredMs, transfers } }: RemapState, limitMs: number): number {
  if (enteredMs === undefined || transfers?.advancedMs === undefined) return limitMs;
  // Whole seconds, because the error names the limit.
  const extraMs = 1_000 * Math.ceil(Math.max(0, transfers.advancedMs - enteredMs) / 1_000);
  return Math.min(limitMs + extraMs, prolongationMax * limitMs);
}
