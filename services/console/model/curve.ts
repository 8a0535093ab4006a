/** The numbers of old and new connections of a remap over time. Pure. */
import type { Fault, MoveRow, Owners, RemapRow } from "./tables.ts";

/** `old`: still open at the source. `fresh`: opened at the target since the switch. */
export type Sample = readonly [atMs: number, old: number, fresh: number];

export const samplesMax = 600;

/** One event of the stream `/api/remaps/ID`. */
export type RemapEvent =
  { readonly remap: RemapRow; readonly curve: readonly Sample[]; readonly owners?: Owners } | { readonly fault: Fault };

export function isEnded({ phase }: Pick<RemapRow, "phase">): boolean {
  return phase === "completed" || phase === "aborted";
}

export function endMsOf({ phaseAtMs }: Pick<RemapRow, "phaseAtMs">): number | undefined {
  return phaseAtMs.completed ?? phaseAtMs.aborted;
}

/** The samples that one state of a remap proves: its figures at `atMs`, and those at the switch. None before the first count. */
export function samplesOf(
  remap: Pick<RemapRow, "phaseAtMs" | "flows" | "flowsUnknown">,
  atMs: number,
): readonly Sample[] {
  const { flows, phaseAtMs } = remap;
  if (phaseAtMs.draining === undefined || remap.flowsUnknown) return [];
  const nowMs = endMsOf(remap) ?? Math.max(atMs, phaseAtMs.draining + 1);
  return [
    [phaseAtMs.draining, flows.atSwitch, 0],
    [nowMs, flows.remaining, flows.newAtTarget],
  ];
}

/** An open move ends with its present count. */
export function curveOfMove({ samples, state, remaining }: MoveRow, readAtMs: number): readonly Sample[] {
  const all = state === "draining" ? [...samples, { atMs: readAtMs, remaining }] : samples;
  return all.map((sample) => [sample.atMs, sample.remaining, 0]);
}

/** Sorted by time. A curve that becomes too long keeps its ends, and the last sample of each of equal periods. */
export function merged(curve: readonly Sample[], more: readonly Sample[]): readonly Sample[] {
  const byTime = new Map([...curve, ...more].map((sample) => [sample[0], sample]));
  const all = [...byTime.values()].sort(([a], [b]) => a - b);
  const first = all[0];
  const last = all.at(-1);
  if (all.length <= samplesMax || first === undefined || last === undefined) return all;
  const periodMs = (last[0] - first[0]) / (samplesMax / 2);
  const periods = new Map(all.slice(1).map((sample) => [Math.floor((sample[0] - first[0]) / periodMs), sample]));
  return [first, ...periods.values()];
}

/**
 * Whether `next` may replace `known`. States of one remap arrive by several ways, and so out of order. Phases and these
 * counters only grow, except that a new leader may begin the counters again.
 */
export function isNoOlder(next: RemapRow, known: RemapRow): boolean {
  const phases = Object.keys(next.phaseAtMs).length - Object.keys(known.phaseAtMs).length;
  return phases === 0 ? next.followed.packets >= known.followed.packets : phases > 0;
}
