/**
 * One address and all its remaps: which instance holds it, which instances still own flows of it, and through which
 * channels their packets go.
 *
 * The newest flipped remap is *in force*: its target holds the address, and each owner of older flows has one channel to
 * that target. Until its switch has reached stage `retire`, the previous remap stays in force as
 * well, so that packets in flight still reach their owner.
 *
 * If ports have mappings of their own, {@link AddressRemaps} describes the one part of the address that moves, or has moved last.
 */

import type { Layout } from "../flow/layout.ts";
import { areSamePorts, type Port, type PortSelection } from "../flow/port.ts";
import type { AddressRecord, Holder, InstanceAddress, Reservation } from "../inventory/inventory.ts";
import { afterMove, placeOfPort, stayingPlaces } from "../inventory/port-mappings.ts";
import type { LinkId } from "../node/state.ts";
import { entryOf, onlyEndsRelay, relayLinkOf } from "./entry.ts";
import { hasEnded, hasReached, isFlipped, isPending, stillHolds } from "./phase.ts";
import type { OwnerLink, RemapState } from "./record.ts";

export interface AddressRemaps {
  readonly base: AddressRecord;
  /** Set if these remaps describe a part of the address: `ports`, or without them the rest. */
  readonly split?: { readonly whole: AddressRecord; readonly ports?: readonly Port[] };
  /** Remaps past their flip, newest first. */
  readonly flipped: readonly RemapState[];
  /** The remap that has not flipped yet, if there is one. */
  readonly pending?: RemapState;
  /** Bucket layout of the address, which determines the shards of its flows; absent: one bucket. */
  readonly layout?: Layout;
}

/** `own`: all remaps of the address that are remembered. */
export function addressRemapsOf(whole: AddressRecord, own: readonly RemapState[]): AddressRemaps {
  if (own.length === 0 && whole.ports === undefined) return { base: whole, flipped: [] };
  const open = own.filter(({ record }) => !hasEnded(record));
  const last = own.find(({ record }) => record.generation === whole.generation);
  const relaying = last && relayLinkOf(last.record) && last;
  const latest = open.find(({ record }) => isFlipped(record)) ?? relaying ?? open[0] ?? last;
  return remapsOfPart(whole, own, latest?.record.policy.ports);
}

/** The remaps of these ports; undefined: of the rest of the address. */
export function remapsOfPart(
  whole: AddressRecord,
  all: readonly RemapState[],
  ports: readonly Port[] | undefined,
): AddressRemaps {
  const own = all.filter(({ record }) => areSamePorts(record.policy.ports, ports));
  const { address, generation, edge } = whole;
  const base = { address, generation, ...placeOfPort(whole, ports?.[0]), ...(edge && { edge }) };
  const split = (ports ?? whole.ports) && { whole, ...(ports && { ports }) };
  const pending = own.find(({ record }) => isPending(record));
  const flipped = own
    .filter(({ record }) => isFlipped(record))
    .sort((a, b) => Number(b.record.generation - a.record.generation));
  return { base, flipped, ...(split && { split }), ...(pending && { pending }) };
}

export function holderOf(remaps: AddressRemaps): Holder {
  const newest = remaps.flipped[0]?.record;
  if (newest === undefined || newest.generation < remaps.base.generation) return remaps.base;
  return { instance: newest.target, private: newest.targetPrivate, generation: newest.generation };
}

/** Where all parts of the address are mapped now. */
export function placementOf(remaps: AddressRemaps): AddressRecord {
  const holder = holderOf(remaps);
  const whole = remaps.split?.whole ?? remaps.base;
  return holder.generation === whole.generation ? whole : afterMove(whole, remaps.split?.ports, holder);
}

/** The instance to which the edge delivers the address or its moving part, if that is not its holder. */
export function relayOf(remaps: AddressRemaps): Holder | undefined {
  const [current] = remapsInForce(remaps);
  return current && relayLinkOf(current.record) && current.record.relay;
}

/** Where the edge delivers all parts of the address: to their holders, or to the relay of one part. */
export function entriesOf(remaps: AddressRemaps): AddressRecord {
  const placement = placementOf(remaps);
  const relay = relayOf(remaps);
  if (relay === undefined) return placement;
  return afterMove(placement, remaps.split?.ports, { ...relay, generation: placement.generation });
}

/** Those of the ports that have no mapping of their own yet. */
export function addedPorts(remaps: AddressRemaps, ports: readonly Port[] = []): readonly Port[] {
  const mapped = placementOf(remaps).ports ?? [];
  return ports.filter((port) => !mapped.some((mapping) => mapping.port === port));
}

export function stayingOf({ split }: AddressRemaps): readonly InstanceAddress[] {
  return split === undefined ? [] : stayingPlaces(split.whole, split.ports);
}

/** Defined if the instance has a part of the address that these remaps do not move. */
export function stayingAt(remaps: AddressRemaps, name: string): InstanceAddress | undefined {
  return stayingOf(remaps).find(({ instance }) => instance === name);
}

/** The part of the address that moves; undefined if the instance has no other part. */
export function movingAt(remaps: AddressRemaps, name: string): PortSelection | undefined {
  if (remaps.split === undefined || stayingAt(remaps, name) === undefined) return undefined;
  const { whole, ports } = remaps.split;
  if (ports !== undefined) return { kind: "only", ports };
  return {
    kind: "except",
    ports: (whole.ports ?? []).filter(({ instance }) => instance === name).map(({ port }) => port),
  };
}

/** The remaps in force, newest first. */
export function remapsInForce(remaps: AddressRemaps): readonly RemapState[] {
  const inForce: RemapState[] = [];
  for (const state of remaps.flipped) {
    if (state.record.generation < remaps.base.generation && inForce.length === 0) break;
    inForce.push(state);
    if (hasReached(state.record.phase, "retire")) break;
  }
  return inForce;
}

/** Owners in the remap's list whose drain has not ended, and a target behind a relay. */
export function activeOwners(remaps: AddressRemaps, state: RemapState): readonly OwnerLink[] {
  return state.record.owners.filter(({ remap, owner }) => {
    if (owner === state.record.target && isFlipped(state.record)) return true;
    const drains = remap === state.record.id ? state : remaps.flipped.find(({ record }) => record.id === remap);
    return drains !== undefined && stillHolds(drains.record);
  });
}

/** The active owners that get no new connections after the flip. */
export function drainingOwners(remaps: AddressRemaps, state: RemapState): readonly OwnerLink[] {
  return activeOwners(remaps, state).filter(({ owner }) => owner !== state.record.target);
}

/**
 * Earlier remaps whose sources still own flows that `target` has to follow when the address moves there from `source`.
 */
export function predecessors(remaps: AddressRemaps, source: string, target: string): readonly RemapState[] {
  return remaps.flipped.filter(
    ({ record }) =>
      stillHolds(record) &&
      record.policy.follow &&
      !onlyEndsRelay(record) &&
      record.source !== source &&
      record.source !== target &&
      !hasReturnedTo(remaps, record.source, record.generation),
  );
}

/** How later remaps of the address affect this one. */
export interface Later {
  /** A later remap has flipped. */
  readonly exists: boolean;
  /** The switch of the newest remap has reached stage `retire`. */
  readonly settled: boolean;
  /**
   * The address has returned to the source since, even if it has moved on again. The source's old flows are local to
   * it.
   */
  readonly returned: boolean;
  /** A remap back to the source has not flipped yet, so the source's reports cover both remaps. */
  readonly returning: boolean;
  /** Link that carries the source's flows now. */
  readonly link?: OwnerLink;
  /** Instance that follows the source's flows now. */
  readonly holder: string;
}

export function laterOf(remaps: AddressRemaps, state: RemapState): Later {
  const { record } = state;
  const newest = remaps.flipped[0];
  const exists = newest !== undefined && newest.record.generation > record.generation;
  const current = exists ? newest : state;
  const link = current.record.owners.find(({ owner }) => owner === record.source);
  return {
    exists,
    settled: exists && hasReached(newest.record.phase, "retire"),
    returned: hasReturnedTo(remaps, record.source, record.generation),
    returning: remaps.pending?.record.target === record.source,
    ...(link && { link }),
    holder: entryOf(current.record).instance,
  };
}

/** Whether the address has returned to `source` since the remap of `generation`. */
export function hasReturnedTo(remaps: AddressRemaps, source: string, generation: bigint): boolean {
  return remaps.flipped.some(({ record }) => record.generation > generation && record.target === source);
}

/** Instances that may hold the address, are to hold it, or own flows of it. */
export function instancesOf(remaps: AddressRemaps): readonly string[] {
  const states = remaps.pending === undefined ? remaps.flipped : [remaps.pending, ...remaps.flipped];
  if (states.length === 0 && remaps.split === undefined) return [remaps.base.instance];
  const named = states.flatMap(({ record: { source, target, relay, owners } }) => [
    relay?.instance ?? source,
    source,
    target,
    ...owners.map(({ owner }) => owner),
  ]);
  const staying = stayingOf(remaps).map(({ instance }) => instance);
  return [...new Set([remaps.base.instance, holderOf(remaps).instance, ...staying, ...named])];
}

/**
 * Private addresses that an address takes: those of its holders and its relay, and those of its open remaps. Any number of
 * addresses that are on the hosts can share one.
 */
export function reservationsOf(remaps: AddressRemaps, own: readonly RemapState[]): readonly Reservation[] {
  const { address, edge } = remaps.base;
  if (edge?.onHost === true) return [];
  const places = [holderOf(remaps), relayOf(remaps), ...stayingOf(remaps)];
  for (const { record } of own) {
    if (hasEnded(record)) continue;
    places.push({ instance: record.source, private: record.sourcePrivate });
    places.push({ instance: record.target, private: record.targetPrivate }, record.relay);
  }
  return places.flatMap((place) => (place ? [{ address, instance: place.instance, private: place.private }] : []));
}

/** Links in use by an address, also those that are only being taken down. `own`: all remaps of the address. */
export function linksInUse(remaps: AddressRemaps, own: readonly RemapState[]): readonly LinkId[] {
  if (own.length === 0) return [];
  const links = new Set<LinkId>();
  const current = new Set(remapsInForce(remaps));
  for (const state of own) {
    if (hasEnded(state.record) && !current.has(state)) continue;
    const owners = hasEnded(state.record) ? activeOwners(remaps, state) : state.record.owners;
    for (const { link } of owners) links.add(link);
  }
  return [...links];
}
