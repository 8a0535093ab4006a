/**
 * How the sources of an address reply to clients of their older flows, and which translations the gateways must keep
 * for that.
 *
 * A source keeps the return path of its own remap until its drain ends, even if the address moves on. A private address
 * that the gateways have stopped translating is therefore never needed again, and one that is in use stays translated.
 */

import type { ReturnPath } from "../api/policy.ts";
import type { IpAddress } from "../flow/address.ts";
import type { Accept } from "../node/state.ts";
import { type AddressRemaps, hasReturnedTo, mappedPrivate, placementOf, remapsInForce } from "./address-remaps.ts";
import { entryOf, onlyEndsRelay } from "./entry.ts";
import { stillHolds } from "./phase.ts";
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

/** Private addresses that the gateways translate to the public one, in addition to the address's mapping. */
export function acceptsOf(remaps: AddressRemaps): Accept[] {
  const { address } = remaps.base;
  const mapped = mappedPrivate(remaps);
  const accepts = new Map<IpAddress, Accept>();
  const add = (own: IpAddress, retiring: boolean) => {
    if (own === mapped) return;
    const kept = accepts.get(own)?.retiring === false;
    accepts.set(own, { address, private: own, retiring: retiring && !kept });
  };
  for (const { record } of remapsInForce(remaps)) {
    if (record.phase.kind !== "switching") continue;
    const retires = record.phase.stage === "retire";
    if (record.relay === undefined) add(record.sourcePrivate, retires && !answersDirectly(record));
    else add(record.relay.private, retires);
  }
  for (const { record } of remaps.flipped) {
    if (!answersDirectly(record) || !stillHolds(record) || hasReturnedTo(remaps, record.source, record.generation))
      continue;
    add(record.sourcePrivate, record.phase.kind === "draining" && record.phase.retiring === true);
  }
  if (remaps.pending?.record.phase.kind === "arming") add(entryOf(remaps.pending.record).private, false);
  for (const { port, private: own } of placementOf(remaps).ports ?? []) {
    const ports = [...(accepts.get(own)?.ports ?? []), port];
    if (own !== mapped) accepts.set(own, { address, private: own, retiring: false, ports });
  }
  return [...accepts.values()];
}
