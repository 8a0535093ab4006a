/** Decides what it means that a provider has an address at another place than the store. */

import type { InstanceAddress, Inventory } from "../../inventory/inventory.ts";
import { type AddressRemaps, holderOf } from "../address-remaps.ts";
import type { RemapRecord, RemapState } from "../record.ts";
import type { Location } from "./driver-contract.ts";

/** How long after its flip began an unanswered call may still take effect. */
const lateCallMs = 600_000;
/** How long after a flip a provider may still name the place before it, even after a correct answer. */
export const outdatedMs = 60_000;

export type Drift =
  | { readonly kind: "none" }
  /** A call of this remap has taken effect late. The address belongs at its holder. */
  | { readonly kind: "late-call"; readonly remap: string }
  /** This remap has just taken the address from that place, so the answer may be outdated. */
  | { readonly kind: "outdated"; readonly remap: string }
  /** Somebody else has moved it to this instance. */
  | { readonly kind: "moved"; readonly to: InstanceAddress }
  /** Somebody else has moved it to a machine without an agent, or to none. */
  | { readonly kind: "gone" };

export interface DriftFacts {
  readonly remaps: AddressRemaps;
  /** All remaps of the address that are remembered. */
  readonly remembered: readonly RemapState[];
  readonly inventory: Pick<Inventory, "nodes">;
  /** A record may have a later date, from a wrong clock. That must not keep it recent. */
  readonly wallMs: number;
}

export function driftOf({ at }: Location, facts: DriftFacts): Drift {
  if (at.includes(holderOf(facts.remaps).private)) return { kind: "none" };
  const late = inDoubt(facts).find(({ targetPrivate }) => at.includes(targetPrivate));
  if (late !== undefined) return { kind: "late-call", remap: late.id };
  const recent = facts.remembered.find(({ record: { sourcePrivate, phaseAtMs } }) => {
    const flippedMs = phaseAtMs.draining ?? phaseAtMs.finalizing;
    return flippedMs !== undefined && Math.abs(facts.wallMs - flippedMs) < outdatedMs && at.includes(sourcePrivate);
  });
  if (recent !== undefined) return { kind: "outdated", remap: recent.record.id };
  for (const { name, privateAddresses } of facts.inventory.nodes.values()) {
    const own = privateAddresses.find((address) => at.includes(address));
    if (own !== undefined) return { kind: "moved", to: { instance: name, private: own } };
  }
  return { kind: "gone" };
}

/** Remaps of which a call may still move the address away from its holder. */
export function inDoubt({ remaps, remembered, wallMs }: Omit<DriftFacts, "inventory">): readonly RemapRecord[] {
  const holder = holderOf(remaps);
  return remembered.flatMap(({ record }) => {
    const { phaseAtMs, callsAnswered, adopts, targetPrivate } = record;
    const endedMs = phaseAtMs.aborting ?? phaseAtMs.draining ?? phaseAtMs.finalizing ?? wallMs;
    const isRecent = phaseAtMs.switching !== undefined && Math.abs(wallMs - endedMs) < lateCallMs;
    return isRecent && !callsAnswered && !adopts && targetPrivate !== holder.private ? [record] : [];
  });
}

/** The provider's answer says nothing about the store while a remap may call the driver. */
export function isMoving({ pending, flipped: [newest] }: AddressRemaps): boolean {
  return pending !== undefined || newest?.record.phase.kind === "switching";
}
