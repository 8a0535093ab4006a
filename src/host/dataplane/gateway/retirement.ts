/**
 * Decides when a gateway removes a retiring translation: once its packet counter has not changed for {@link quietMs},
 * and after {@link retirementMaxMs} at the latest, so that a source that never stops sending does not delay the remap.
 */
import type { IpAddress } from "../../../core/flow/address.ts";

/** Much longer than the last packets on the old path can be in flight. */
export const quietMs = 1_000;
export const retirementMaxMs = 10_000;

export interface RetirementWatch {
  readonly packets: bigint;
  /** Monotonic, like all times here. */
  readonly startedMs: number;
  readonly changedMs: number;
}

export type RetirementWatches = ReadonlyMap<IpAddress, RetirementWatch>;

/** Returns the watches after a reading of the counters. Addresses without a counter are no longer watched. */
export function watchRetiring(
  watches: RetirementWatches,
  packets: ReadonlyMap<IpAddress, bigint>,
  nowMs: number,
): RetirementWatches {
  const next = new Map<IpAddress, RetirementWatch>();
  for (const [address, count] of packets) {
    const watch = watches.get(address);
    if (watch === undefined) next.set(address, { packets: count, startedMs: nowMs, changedMs: nowMs });
    else next.set(address, watch.packets === count ? watch : { ...watch, packets: count, changedMs: nowMs });
  }
  return next;
}

export function dueToGo(watches: RetirementWatches, nowMs: number): readonly IpAddress[] {
  return [...watches]
    .filter(([, watch]) => nowMs - watch.changedMs >= quietMs || nowMs - watch.startedMs >= retirementMaxMs)
    .map(([address]) => address);
}
