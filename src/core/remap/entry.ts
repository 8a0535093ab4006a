/**
 * The *entry* of an address is the instance to which its edge delivers. Every channel begins there. The entry is the
 * holder, unless a remap was steered from the source: then it is a *relay*, which passes new connections to the holder.
 */
import type { Holder } from "../inventory/inventory.ts";
import type { OwnerLink, RemapRecord } from "./record.ts";

/** The entry after the flip. */
export function entryOf(record: RemapRecord): Holder {
  const { relay, target, targetPrivate, generation } = record;
  if (relay !== undefined && relayLinkOf(record) !== undefined) return relay;
  return { instance: target, private: targetPrivate, generation };
}

/** The edge keeps delivering to the same instance, which makes the flip. */
export function keepsEntry(record: RemapRecord): boolean {
  return record.relay?.instance === entryOf(record).instance;
}

/** The channel from the relay to the target; undefined if the target is the entry. */
export function relayLinkOf({ owners, target }: RemapRecord): OwnerLink | undefined {
  return owners.find(({ owner }) => owner === target);
}

/** The holder stays, and the edge begins to deliver to it instead of its relay. Nothing drains. */
export function onlyEndsRelay({ source, target }: Pick<RemapRecord, "source" | "target">): boolean {
  return source === target;
}
