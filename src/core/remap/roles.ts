import type { IpAddress } from "../flow/address.ts";
import type { Egress } from "../node/state.ts";
import { type AddressRemaps, activeOwners, hasReturnedTo, remapsInForce, stayingAt } from "./address-remaps.ts";
import { entryOf, keepsEntry, onlyEndsRelay, relayLinkOf } from "./entry.ts";
import { hasReached, stillHolds } from "./phase.ts";
import type { OwnerLink, RemapRecord, RemapState } from "./record.ts";
import { returnPathOf } from "./return-path.ts";

interface Role {
  readonly private: IpAddress;
  readonly generation: bigint;
  readonly egress: Egress;
  readonly holdOpens: boolean;
  /** The remap in force under which this instance owns older flows. Without a link, they are not followed. */
  readonly drained?: { readonly state: RemapState; readonly link?: Pick<OwnerLink, "remap"> };
}

/** The role of an instance for an address. The newest remap in force that gives it a role decides. */
export function roleOf(name: string, remaps: AddressRemaps): Role | undefined {
  const pending = remaps.pending?.record;
  const present = presentRole(name, remaps);
  if (pending?.phase.kind !== "arming") return present;
  if (pending.target === name) return { ...(present ?? targetRole(pending)), holdOpens: true };
  if (pending.relay !== undefined) return present;
  const own = pending.owners.find(({ owner }) => owner === name);
  if (pending.source !== name || own === undefined || present === undefined) return present;
  return { ...present, egress: { kind: "armed", link: own.link } };
}

function presentRole(name: string, remaps: AddressRemaps): Role | undefined {
  const inForce = remapsInForce(remaps);
  for (const [index, state] of inForce.entries()) {
    const role = roleIn(name, remaps, state, () => olderRole(name, remaps, inForce, index));
    if (role !== undefined || hasLeft(name, state)) return role;
  }
  return inForce.length === 0 ? baseRole(name, remaps) : undefined;
}

/** An entry that stays changes its role at the flip. All others keep their `older` one until stage `return`. */
function roleIn(
  name: string,
  remaps: AddressRemaps,
  state: RemapState,
  older: () => Role | undefined,
): Role | undefined {
  const { record } = state;
  const returned = hasReached(record.phase, "return");
  if (keepsEntry(record) && record.relay?.instance === name) return entryRole(remaps, state);
  if (record.target === name)
    return returned ? targetRole(record) : { ...(older() ?? targetRole(record)), holdOpens: true };
  const owned = ownedRole(name, remaps, state);
  if (owned === undefined) return undefined;
  // The resets of a source that is not followed reach the clients only through its relay.
  if (returned && record.relay !== undefined && owned.egress.kind === "normal")
    return { ...owned, egress: older()?.egress ?? owned.egress };
  if (returned) return owned;
  const before = older() ?? heldBefore(state);
  if (record.source !== name || record.relay !== undefined) return before;
  return { ...before, egress: owned.egress.kind === "normal" ? owned.egress : { ...owned.egress, kind: "armed" } };
}

function targetRole(record: RemapRecord): Role {
  const link = relayLinkOf(record)?.link;
  const egress: Egress = link === undefined ? { kind: "normal" } : { kind: "relayed", link };
  return { private: record.targetPrivate, generation: record.generation, egress, holdOpens: false };
}

/** The role of an entry that stays. A relay drains its own connections without a channel. */
function entryRole(remaps: AddressRemaps, state: RemapState): Role {
  const link = relayLinkOf(state.record)?.link;
  if (link === undefined) return targetRole(state.record);
  const { instance, private: own, generation } = entryOf(state.record);
  const role: Role = { private: own, generation, egress: { kind: "relay", link }, holdOpens: false };
  const drains = remaps.flipped.find(
    ({ record }) =>
      record.source === instance &&
      stillHolds(record) &&
      !onlyEndsRelay(record) &&
      !hasReturnedTo(remaps, instance, record.generation),
  );
  if (drains === undefined) return role;
  const { id, policy } = drains.record;
  return { ...role, drained: { state, ...(policy.follow && { link: { remap: id } }) } };
}

function olderRole(
  name: string,
  remaps: AddressRemaps,
  inForce: readonly RemapState[],
  index: number,
): Role | undefined {
  const older = inForce.slice(index + 1).map(({ record }) => record);
  if (older.length === 0) return undefined;
  return presentRole(name, { base: remaps.base, flipped: remaps.flipped.slice(index + 1) });
}

function baseRole(name: string, remaps: AddressRemaps): Role | undefined {
  const { instance, private: own, generation } = remaps.base;
  if (instance !== name) return undefined;
  return { private: own, generation, egress: { kind: "normal" }, holdOpens: false };
}

function heldBefore({ record }: RemapState): Role {
  const { sourcePrivate, sourceGeneration } = record;
  return { private: sourcePrivate, generation: sourceGeneration, egress: { kind: "normal" }, holdOpens: false };
}

/** The role of an instance whose older flows are followed, or reset if the policy says so. */
function ownedRole(name: string, remaps: AddressRemaps, state: RemapState): Role | undefined {
  const { record } = state;
  const link = activeOwners(remaps, state).find(({ owner }) => owner === name);
  if (link === undefined) {
    const reset = record.source === name && !record.policy.follow && record.phase.kind === "switching";
    return reset ? { ...heldBefore(state), drained: { state } } : undefined;
  }
  const drains = remaps.flipped.find((state) => state.record.id === link.remap)?.record ?? record;
  return {
    private: link.ownerPrivate,
    generation: drains.sourceGeneration,
    egress: { kind: returnPathOf(remaps, state, link), link: link.link },
    holdOpens: false,
    drained: { state, link },
  };
}

/** The instance was the source of this remap, and its role has ended. Older remaps must not restore it. */
function hasLeft(name: string, { record }: RemapState): boolean {
  return hasReached(record.phase, "return") && record.source === name;
}

/** The role of an instance that has only parts of the address that the remaps do not move. */
export function stayingRole(name: string, remaps: AddressRemaps): Role | undefined {
  const place = stayingAt(remaps, name);
  const { generation } = remaps.base;
  return place && { private: place.private, generation, egress: { kind: "normal" }, holdOpens: true };
}
