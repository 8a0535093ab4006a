/**
 * An address with standbys is *guarded*. Its *witnesses* send echo requests to the holder from where its clients' packets
 * come: the gateways, or for other edges the standbys. The holder and the standbys run its checks.
 */

import { type Check, isUrlCheck } from "../api/check.ts";
import type { BatonError } from "../api/error.ts";
import type { AddressView } from "../api/views.ts";
import type { IpAddress } from "../flow/address.ts";
import type { Holder, InstanceAddress } from "../inventory/inventory.ts";
import type { PeerEnd } from "../node/claim.ts";
import type { CheckRequest, WatchOrder } from "../node/state.ts";
import type { AddressRemaps } from "../remap/address-remaps.ts";
import { checkRefusals } from "../remap/checks.ts";
import { writersAt } from "../remap/listeners.ts";
import { peerEndOf } from "../remap/peer-ends.ts";
import { fitnessAt, listed, portsServedByHolder } from "../remap/serving.ts";
import { lackOf, type World } from "../remap/world.ts";
import type { Fallback } from "./fallback.ts";

export interface Guarded {
  readonly address: IpAddress;
  readonly holder: Holder;
  /** In order of preference. Instances without a free private address are missing, and so is the holder. */
  readonly standbys: readonly InstanceAddress[];
  readonly checks: readonly Check[];
  readonly hasGateways: boolean;
  /** The instances have the address itself. */
  readonly isOnHost?: boolean;
  readonly isRouted?: boolean;
  readonly isOnLan?: boolean;
  /** It is among `standbys`. */
  readonly fallback?: Fallback | undefined;
  /** Nobody has named a standby. */
  readonly isImplicit?: boolean;
  /** Why no standby is left, and what the operator can do. */
  readonly loss?: string | undefined;
  /** If it dies, the gateways send the address to the holder. */
  readonly relay?: InstanceAddress | undefined;
}

/** A source that still gets new flows, from the entry. */
export interface FedSource extends InstanceAddress {
  readonly address: IpAddress;
  readonly entry: string;
  readonly onHost: boolean;
  readonly checks: readonly Check[];
}

export function witnessesOf({ hasGateways, standbys }: Guarded, { gateways }: World): readonly string[] {
  return hasGateways ? [...gateways.keys()] : standbys.map(({ instance }) => instance);
}

/** The order for each node that has something to watch. */
export function watchOrders(
  all: readonly Guarded[],
  world: World,
  fed: readonly FedSource[] = [],
): ReadonlyMap<string, WatchOrder> {
  const drafts = new Map<string, { readonly hosts: Set<IpAddress>; readonly checks: CheckRequest[] }>();
  const draftOf = (name: string) => {
    const draft = drafts.get(name) ?? { hosts: new Set(), checks: [] };
    drafts.set(name, draft);
    return draft;
  };
  for (const guarded of all) {
    const { address, holder, standbys, checks, hasGateways, relay, isOnHost: onHost = false } = guarded;
    for (const { instance, private: own } of [holder, ...standbys])
      draftOf(instance).checks.push(...checks.map((check) => ({ check, address, private: own, onHost })));
    for (const witness of witnessesOf(guarded, world))
      for (const place of hasGateways ? [holder, ...standbys, relay ?? holder] : [holder])
        draftOf(witness).hosts.add(place.private);
  }
  for (const { address, instance, private: own, entry, checks, onHost } of fed) {
    if (lackOf("failover", [instance, entry], world).length > 0) continue;
    if (entry !== instance) draftOf(entry).hosts.add(own);
    for (const check of checks) draftOf(instance).checks.push({ check, address, private: own, onHost });
  }
  // An older agent would refuse the whole order.
  const readable = (name: string, all: readonly CheckRequest[]) =>
    all.filter(({ check }) => !isUrlCheck(check) || lackOf("url-checks", [name], world).length === 0);
  return new Map(
    [...drafts].map(([name, { hosts, checks }]) => [
      name,
      { hosts: [...hosts], checks: readable(name, checks), heartbeat: true },
    ]),
  );
}

/** The holders that each standby is to remember, by their private addresses. */
export function peerEnds(all: readonly Guarded[], world: World): ReadonlyMap<string, ReadonlyMap<IpAddress, PeerEnd>> {
  const ends = new Map<string, Map<IpAddress, PeerEnd>>();
  for (const { holder, standbys } of all)
    for (const { instance } of standbys) {
      const own = ends.get(instance) ?? new Map<IpAddress, PeerEnd>();
      if (own.has(holder.private)) continue;
      // The other addresses of a group may use other private addresses.
      const remembered = world.agents.get(instance)?.hello?.peers?.filter(({ name }) => name === holder.instance);
      const known = world.agents.get(holder.instance)?.hello?.privateAddresses;
      for (const address of known ?? remembered?.map((peer) => peer.address) ?? []) {
        const end = peerEndOf({ instance: holder.instance, private: address }, instance, world);
        if (end !== undefined) ends.set(instance, own.set(address, end));
      }
    }
  return ends;
}

/** Why the nodes can't watch an address with these settings. */
export function standbyRefusals(view: AddressView, world: World): BatonError[] {
  const { instance, standbys = [], checks = [], edge } = view;
  const instances = [instance, ...standbys];
  const watching = standbys.length === 0 ? [] : [...instances, ...(edge === undefined ? world.gateways.keys() : [])];
  return [...lackOf("failover", watching, world), ...instances.flatMap((name) => checkRefusals(checks, name, world))];
}

/** What a failover with these settings may do to clients. */
export function standbyWarnings(
  view: AddressView,
  remaps: AddressRemaps,
  standbys: readonly InstanceAddress[],
  world: World,
): string[] {
  const { address, instance } = view;
  const ports = portsServedByHolder(remaps, world);
  const unserved = standbys.flatMap((standby) => {
    const { lacking } = fitnessAt(standby, remaps, ports, world);
    return lacking.length === 0
      ? []
      : `${instance} serves ${listed(lacking)}, but nothing listens there at ${standby.instance}`;
  });
  const writers = view.standbys === undefined || view.onFailover === "cut" ? [] : writersAt(view, address, world);
  return [
    ...unserved,
    ...writers.map(
      (writer) =>
        `${instance} runs ${writer}. After a failover its clients would stay there, and their writes would be lost: run baton addresses set ${address} --on-failover cut`,
    ),
  ];
}
