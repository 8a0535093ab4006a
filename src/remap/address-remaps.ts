/**
 * One address and all its remaps: which instance holds it, which instances still own flows of it, and through which
 * channels their packets go.
 *
 * A flipped remap leaves a *structure*: its target holds the address, and each owner of older flows has one channel to
 * that target. The newest structure is in force. Until its switch has reached stage `retire`, the previous structure is
 * kept as well, so that packets in flight still reach their owner.
 *
 * If ports have mappings of their own, a chain describes the one part of the address that moves, or has moved last.
 */

import type { Layout } from "../flow/layout.ts";
import { areSamePorts, type Port, type PortSelection } from "../flow/port.ts";
import type { AddressRecord, Holder, Place, Reservation } from "../inventory/inventory.ts";
import { afterMove, placeOfPort, stayingPlaces } from "../inventory/port-mappings.ts";
import type { LinkId } from "../node/state.ts";
import { entryOf, onlyEndsRelay, relayLinkOf } from "./entry.ts";
import { hasEnded, hasReached, isFlipped, isPending, stillHolds } from "./phase.ts";
import type { OwnerLink, RemapState } from "./record.ts";

export interface Chain {
  readonly base: AddressRecord;
  /** Set if the chain describes a part of the address: `ports`, or without them the rest. */
  readonly split?: { readonly whole: AddressRecord; readonly ports?: readonly Port[] };
  /** Remaps past their flip, newest first. */
  readonly flipped: readonly RemapState[];
  /** The remap that has not flipped yet, if there is one. */
  readonly pending?: RemapState;
  /** Bucket layout of the address, which determines the shards of its flows; absent: one bucket. */
  readonly layout?: Layout;
}

/** `own`: all remaps of the address that are remembered. */
export function chainOf(whole: AddressRecord, own: readonly RemapState[]): Chain {
  if (own.length === 0 && whole.ports === undefined) return { base: whole, flipped: [] };
  const open = own.filter(({ record }) => !hasEnded(record));
  const latest =
    open.find(({ record }) => isFlipped(record)) ??
    open[0] ??
    own.find(({ record }) => record.generation === whole.generation);
  return chainOfPart(whole, own, latest?.record.policy.ports);
}

/** The chain of these ports; undefined: of the rest of the address. */
export function chainOfPart(
  whole: AddressRecord,
  all: readonly RemapState[],
  ports: readonly Port[] | undefined,
): Chain {
  const own = all.filter(({ record }) => areSamePorts(record.policy.ports, ports));
  const base = { address: whole.address, generation: whole.generation, ...placeOfPort(whole, ports?.[0]) };
  const split = (ports ?? whole.ports) && { whole, ...(ports && { ports }) };
  const pending = own.find(({ record }) => isPending(record));
  const flipped = own
    .filter(({ record }) => isFlipped(record))
    .sort((a, b) => Number(b.record.generation - a.record.generation));
  return { base, flipped, ...(split && { split }), ...(pending && { pending }) };
}

export function holderOf(chain: Chain): Holder {
  const newest = chain.flipped[0]?.record;
  if (newest === undefined || newest.generation < chain.base.generation) return chain.base;
  return { instance: newest.target, private: newest.targetPrivate, generation: newest.generation };
}

/** Where all parts of the address are mapped now. */
export function placementOf(chain: Chain): AddressRecord {
  const holder = holderOf(chain);
  const whole = chain.split?.whole ?? chain.base;
  return holder.generation === whole.generation ? whole : afterMove(whole, chain.split?.ports, holder);
}

/** The instance to which the gateways send the address, if that is not its holder. */
export function relayOf(chain: Chain): Holder | undefined {
  const [ruling] = structuresOf(chain);
  return ruling && relayLinkOf(ruling.record) && ruling.record.relay;
}

/** The private address to which the gateways send the address, except for ports with a mapping of their own. */
export function mappedPrivate(chain: Chain): Place["private"] {
  return (relayOf(chain) ?? placementOf(chain)).private;
}

export function stayingOf({ split }: Chain): readonly Place[] {
  return split === undefined ? [] : stayingPlaces(split.whole, split.ports);
}

/** Defined if the instance has a part of the address that the chain does not move. */
export function stayingAt(chain: Chain, name: string): Place | undefined {
  return stayingOf(chain).find(({ instance }) => instance === name);
}

/** The part of the address that moves; undefined if the instance has no other part. */
export function movingAt(chain: Chain, name: string): PortSelection | undefined {
  if (chain.split === undefined || stayingAt(chain, name) === undefined) return undefined;
  const { whole, ports } = chain.split;
  if (ports !== undefined) return { kind: "only", ports };
  return {
    kind: "except",
    ports: (whole.ports ?? []).filter(({ instance }) => instance === name).map(({ port }) => port),
  };
}

/** The structures in force, newest first. */
export function structuresOf(chain: Chain): readonly RemapState[] {
  const structures: RemapState[] = [];
  for (const state of chain.flipped) {
    if (state.record.generation < chain.base.generation && structures.length === 0) break;
    structures.push(state);
    if (hasReached(state.record.phase, "retire")) break;
  }
  return structures;
}

/** Owners in the remap's list whose drain has not ended, and a target behind a relay. */
export function activeOwners(chain: Chain, state: RemapState): readonly OwnerLink[] {
  return state.record.owners.filter(({ remap, owner }) => {
    if (owner === state.record.target && isFlipped(state.record)) return true;
    const drains = remap === state.record.id ? state : chain.flipped.find(({ record }) => record.id === remap);
    return drains !== undefined && stillHolds(drains.record);
  });
}

/** The active owners that get no new connections after the flip. */
export function drainingOwners(chain: Chain, state: RemapState): readonly OwnerLink[] {
  return activeOwners(chain, state).filter(({ owner }) => owner !== state.record.target);
}

/**
 * Earlier remaps whose sources still own flows that `target` has to follow when the address moves there from `source`.
 */
export function predecessors(chain: Chain, source: string, target: string): readonly RemapState[] {
  return chain.flipped.filter(
    ({ record }) =>
      stillHolds(record) &&
      record.policy.follow &&
      !onlyEndsRelay(record) &&
      record.source !== source &&
      record.source !== target &&
      !hasReturnedTo(chain, record.source, record.generation),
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

export function laterOf(chain: Chain, state: RemapState): Later {
  const { record } = state;
  const newest = chain.flipped[0];
  const exists = newest !== undefined && newest.record.generation > record.generation;
  const ruling = exists ? newest : state;
  const link = ruling.record.owners.find(({ owner }) => owner === record.source);
  return {
    exists,
    settled: exists && hasReached(newest.record.phase, "retire"),
    returned: hasReturnedTo(chain, record.source, record.generation),
    returning: chain.pending?.record.target === record.source,
    ...(link && { link }),
    holder: entryOf(ruling.record).instance,
  };
}

/** Whether the address has returned to `source` since the remap of `generation`. */
export function hasReturnedTo(chain: Chain, source: string, generation: bigint): boolean {
  return chain.flipped.some(({ record }) => record.generation > generation && record.target === source);
}

/** Instances that may hold the address, are to hold it, or own flows of it. */
export function instancesOf(chain: Chain): readonly string[] {
  const states = chain.pending === undefined ? chain.flipped : [chain.pending, ...chain.flipped];
  if (states.length === 0 && chain.split === undefined) return [chain.base.instance];
  const named = states.flatMap(({ record: { source, target, relay, owners } }) => [
    relay?.instance ?? source,
    source,
    target,
    ...owners.map(({ owner }) => owner),
  ]);
  const staying = stayingOf(chain).map(({ instance }) => instance);
  return [...new Set([chain.base.instance, holderOf(chain).instance, ...staying, ...named])];
}

/** Private addresses that an address takes: those of its holders and its relay, and those of its open remaps. */
export function reservationsOf(chain: Chain, own: readonly RemapState[]): readonly Reservation[] {
  const { address } = chain.base;
  const places = [holderOf(chain), relayOf(chain), ...stayingOf(chain)];
  for (const { record } of own) {
    if (hasEnded(record)) continue;
    places.push({ instance: record.source, private: record.sourcePrivate });
    places.push({ instance: record.target, private: record.targetPrivate }, record.relay);
  }
  return places.flatMap((place) => (place ? [{ address, instance: place.instance, private: place.private }] : []));
}

/** Links in use by an address, also those that are only being taken down. `own`: all remaps of the address. */
export function linksInUse(chain: Chain, own: readonly RemapState[]): readonly LinkId[] {
  if (own.length === 0) return [];
  const links = new Set<LinkId>();
  const current = new Set(structuresOf(chain));
  for (const state of own) {
    if (hasEnded(state.record) && !current.has(state)) continue;
    const owners = hasEnded(state.record) ? activeOwners(chain, state) : state.record.owners;
    for (const { link } of owners) links.add(link);
  }
  return [...links];
}
