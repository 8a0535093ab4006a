/**
 * Computes the next epoch when an operator changes the number of buckets of an address, and when the flows have moved.
 * Pure.
 */
import type { IpAddress } from "../flow/address.ts";
import { bucketsMax, type Layout, layoutOf, layoutsMax } from "../flow/layout.ts";
import type { Assignment } from "./assignment.ts";

export type Relaid =
  | { readonly ok: true; readonly next: Assignment; readonly layout: Layout }
  /** `reason` is a sentence for the operator. */
  | { readonly ok: false; readonly why: "bounds" | "nothing" | "limit"; readonly reason: string };

export function setBuckets(current: Assignment, address: IpAddress, buckets: number): Relaid {
  const { buckets: before, generation, before: earlier } = layoutOf(current.layouts, address);
  const most = Math.min(bucketsMax, current.holders.length);
  if (!Number.isInteger(buckets) || buckets < 1 || buckets > most) {
    const reason = `buckets: expected a whole number from 1 to ${most}, found ${buckets}; each bucket needs its own shard`;
    return { ok: false, why: "bounds", reason };
  }
  if (earlier !== undefined) {
    const reason = `flows of ${address} are still moving from ${earlier} to ${before} buckets: check the progress with baton cluster shards, and try again later`;
    return { ok: false, why: "nothing", reason };
  }
  if (buckets === before)
    return {
      ok: false,
      why: "nothing",
      reason: `${address} already has ${before === 1 ? "one bucket" : `${before} buckets`}`,
    };
  const isNew = current.layouts?.has(address) !== true;
  if (isNew && (current.layouts?.size ?? 0) >= layoutsMax)
    return {
      ok: false,
      why: "limit",
      reason: `${layoutsMax} addresses have or had several buckets, which is the maximum`,
    };
  const layout = { buckets, generation: generation + 1, before };
  return { ok: true, next: withLayout(current, address, layout), layout };
}

/** Returns undefined if no flows of the address are moving under this layout. */
export function settleBuckets(current: Assignment, address: IpAddress, moving: Layout): Assignment | undefined {
  const { buckets, generation, before } = layoutOf(current.layouts, address);
  if (before === undefined || generation !== moving.generation) return undefined;
  return withLayout(current, address, { buckets, generation });
}

/** Returns the addresses whose flows are moving, with their layouts. */
export function movingLayouts({ layouts }: Assignment): readonly (readonly [IpAddress, Layout])[] {
  return [...(layouts ?? [])].filter(([, { before }]) => before !== undefined);
}

function withLayout(current: Assignment, address: IpAddress, layout: Layout): Assignment {
  return { ...current, epoch: current.epoch + 1n, layouts: new Map(current.layouts).set(address, layout) };
}
