/** How the sources of an address reply to clients. A source keeps the return path of its own remap until its drain ends. */
import type { ReturnPath } from "../api/policy.ts";
import type { AddressRemaps } from "./address-remaps.ts";
import { onlyEndsRelay } from "./entry.ts";
import type { OwnerLink, RemapRecord, RemapState } from "./record.ts";

/** The source's flows are followed, and it sends its replies to the gateways itself instead of through the channel. */
export function answersDirectly(record: RemapRecord): boolean {
  return record.policy.follow && record.policy.returnPath === "direct" && !onlyEndsRelay(record);
}

/** `state` is the remap that lists the owner. */
export function returnPathOf(remaps: AddressRemaps, state: RemapState, owner: OwnerLink): ReturnPath {
  const drains =
    owner.remap === state.record.id ? state : remaps.flipped.find(({ record }) => record.id === owner.remap);
  return drains !== undefined && answersDirectly(drains.record) ? "direct" : "channel";
}
