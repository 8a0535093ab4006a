/** The progress of a drain: who keeps the source busy, how the number of its flows has fallen, and when it may reach zero. */

import { type DrainEstimate, type DrainSample, samplesMax } from "../api/drain.ts";
import { entryWith } from "../node/entries.ts";
import { areFlowsUnknown } from "./figures.ts";
import type { RemapState } from "./record.ts";
import { amend, type Context } from "./transition.ts";

const sampleMinMs = 1_000;
/** An estimate needs samples that span at least `min`. It ignores samples older than `max`. */
const windowMs = { min: 6_000, max: 3_600_000 } as const;
/** Connections count as not falling when none has ended for this long. */
const steadyMs = 15_000;
/** A fall that keeps this much of its speed counts as linear. */
const linearRatio = 0.8;
/** An estimate stays until the next one differs by this share of the time that is left. */
const tolerance = 0.1;

export function noteDrainProgress<S extends RemapState>(state: S, { view, now }: Context): S {
  if (areFlowsUnknown(state)) return state;
  const { record, live } = state;
  const { atSwitch, remaining, newAtTarget } = live.flows;
  const first = { atMs: record.phaseAtMs.draining ?? now.wallMs, remaining: atSwitch, newAtTarget: 0 };
  const samples = withSample(live.samples ?? [first], { atMs: now.wallMs, remaining, newAtTarget });
  const source = view.world.agents.get(record.source);
  const summary = entryWith(source?.status.censuses, "address", record.address);
  const busy =
    remaining > 0 && summary ? { ports: summary.ports, networks: summary.networks, ages: summary.ages } : undefined;
  const next = remaining > 0 && source?.connected === true ? estimateEnd(samples, now.wallMs) : undefined;
  return amend(state, { samples, busy, estimate: isClose(live.estimate, next, now.wallMs) ? live.estimate : next });
}

/** Adds a sample if the figures have changed. The pause between samples grows with the drain, and old ones are thinned out. */
export function withSample(samples: readonly DrainSample[], sample: DrainSample): readonly DrainSample[] {
  const [first = sample, last = sample] = [samples[0], samples.at(-1)];
  const isSame = last.remaining === sample.remaining && last.newAtTarget === sample.newAtTarget;
  const pauseMs = Math.max(sampleMinMs, (sample.atMs - first.atMs) / samplesMax);
  if (isSame || sample.atMs - last.atMs < pauseMs) return samples;
  return [...(samples.length < samplesMax ? samples : samples.filter((_, index) => index % 2 === 0)), sample];
}

/**
 * Compares the fall in the two halves of the time so far. An even fall is continued as a line. One that slows down is
 * continued as a decay, which is how connections with random durations end.
 */
export function estimateEnd(samples: readonly DrainSample[], nowMs: number): DrainEstimate | undefined {
  const halfMs = Math.min(windowMs.max, nowMs - (samples[0]?.atMs ?? nowMs)) / 2;
  if (2 * halfMs < windowMs.min) return undefined;
  const at = (ms: number): number => samples.findLast(({ atMs }) => atMs <= ms)?.remaining ?? 0;
  const begin = at(nowMs - 2 * halfMs);
  const middle = at(nowMs - halfMs);
  const end = at(nowMs);
  const fall = middle - end;
  const hasFallenLately = at(nowMs - Math.min(steadyMs, 2 * halfMs)) > end;
  if (fall <= 0) return hasFallenLately ? undefined : {};
  const isLinear = end === 0 || fall >= linearRatio * (begin - middle);
  const halves = isLinear ? end / fall : Math.log(2 * end) / Math.log(middle / end);
  return { endsAtMs: Math.round(nowMs + halves * halfMs) };
}

function isClose(known: DrainEstimate | undefined, next: DrainEstimate | undefined, nowMs: number): boolean {
  if (known?.endsAtMs === undefined || next?.endsAtMs === undefined) return false;
  const isAhead = known.endsAtMs > nowMs;
  return (
    isAhead && Math.abs(next.endsAtMs - known.endsAtMs) <= Math.max(sampleMinMs, tolerance * (next.endsAtMs - nowMs))
  );
}
