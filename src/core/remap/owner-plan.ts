/** Plans whose flows the entry of a new remap has to follow, and the channel to each of these owners. */

import type { BatonError } from "../api/error.ts";
import type { MtuVerdict } from "../api/remap.ts";
import type { IpAddress } from "../flow/address.ts";
import type { InstanceAddress } from "../inventory/inventory.ts";
import { followsPerAddressMax, type LinkId } from "../node/state.ts";
import { type AddressRemaps, activeOwners, holderOf, predecessors, remapsInForce } from "./address-remaps.ts";
import { type ChannelChoice, type ChosenChannel, chooseChannel, type EdgeLimits, freeLinks } from "./channel.ts";
import { entryOf } from "./entry.ts";
import { helloOfOwner } from "./peer-ends.ts";
import { hasEnded } from "./phase.ts";
import type { Proposal } from "./proposal.ts";
import type { OwnerLink, RemapState } from "./record.ts";

export interface Route extends Proposal {
  readonly targetPrivate: IpAddress;
  readonly limits: EdgeLimits;
}

/** `remap` is absent if the new remap drains this owner. */
export type PlannedOwner = Omit<OwnerLink, "remap"> & { readonly remap?: string };

export interface OwnerPlan {
  readonly owners: readonly PlannedOwner[];
  readonly channels: ReadonlyMap<string, ChosenChannel>;
  /** MTU check of the source's own channel. */
  readonly mtu?: MtuVerdict;
  readonly refusals: readonly BatonError[];
}

export function planOwners(request: Route, recentLinks: readonly LinkId[]): OwnerPlan {
  const { remaps, relay, holdings } = request;
  const entry =
    relay?.instance === request.entry ? relay : { instance: request.target, private: request.targetPrivate };
  const holder = holderOf(remaps);
  const former = predecessors(remaps, holder.instance, request.target).map(({ record }) => record);
  const owners = [
    ...(request.policy.follow ? [{ owner: holder.instance, ownerPrivate: holder.private }] : []),
    ...former.map(({ id, source, sourcePrivate }) => ({ owner: source, ownerPrivate: sourcePrivate, remap: id })),
    { owner: request.target, ownerPrivate: request.targetPrivate },
  ].filter(({ owner }) => owner !== entry.instance);
  const existing = channelsAt(entry, remaps);
  if (owners.length > followsPerAddressMax) {
    const message = `${entry.instance} would have to follow connections of ${owners.length} instances, but the limit is ${followsPerAddressMax}: wait until a drain of ${request.address} ends, or cut one`;
    return { owners: [], channels: new Map(), refusals: [{ code: "LIMIT_EXCEEDED", message }] };
  }
  const links = freeLinks(owners.length, holdings.usedLinks, recentLinks);
  const refusals: BatonError[] = [];
  const channels = new Map<string, ChosenChannel>();
  let mtu: MtuVerdict | undefined;
  const planned = owners.flatMap((owner, index) => {
    const kept = existing.find((link) => link.owner === owner.owner);
    if (kept !== undefined) {
      const { remap: _earlier, ...channel } = kept;
      channels.set(owner.owner, channel);
      return [{ ...channel, ...owner, loadAtLeast: [] }];
    }
    const link = links[index];
    if (link === undefined) {
      refusals.push({ code: "LIMIT_EXCEEDED", message: "all 1023 channels are in use: wait until a drain ends" });
      return [];
    }
    const choice = channelTo(owner, request, entry);
    if (owner.owner === holder.instance || owner.owner === request.target) mtu = choice.mtu;
    if (!choice.ok) {
      refusals.push(choice.error);
      return [];
    }
    channels.set(owner.owner, choice.channel);
    return [{ ...owner, ...choice.channel, link, loadAtLeast: [] }];
  });
  return { owners: planned, channels, refusals, ...(mtu && { mtu }) };
}

/**
 * An instance follows each owner by one channel, so a new remap keeps those in use. A relay has some, and so has an instance to
 * which the address returns during a switch.
 */
function channelsAt(entry: InstanceAddress, remaps: AddressRemaps): readonly OwnerLink[] {
  const last = remapsInForce(remaps).find(({ record }) => entryOf(record).private === entry.private);
  return last === undefined ? [] : activeOwners(remaps, last);
}

function channelTo(
  owner: { readonly owner: string; readonly ownerPrivate: IpAddress },
  request: Route,
  { instance: entry, private: targetPrivate }: InstanceAddress,
): ChannelChoice {
  const { world, holdings, limits } = request;
  const ownerHello = helloOfOwner({ instance: owner.owner, private: owner.ownerPrivate }, entry, world);
  const targetHello = world.agents.get(entry)?.hello;
  if (ownerHello === undefined || targetHello === undefined) {
    const name = ownerHello === undefined ? owner.owner : entry;
    const message = `the agent of ${name} is not connected, so no channel to it can be chosen`;
    return { ok: false, error: { code: "INSTANCE_DOWN", message } };
  }
  const ends = [
    { hello: ownerHello, private: owner.ownerPrivate },
    { hello: targetHello, private: targetPrivate },
  ] as const;
  if (!haveIpip(owner.ownerPrivate, targetPrivate, holdings.rememberedOf(request.address)))
    return chooseChannel(request.policy.channel, ...ends, limits);
  if (request.policy.channel === "ipip") {
    const message = `an ipip channel between ${owner.ownerPrivate} and ${targetPrivate} is in use, and a kernel supports only one: use policy.channel=gre`;
    return { ok: false, error: { code: "CHANNEL_UNAVAILABLE", message } };
  }
  const [ownerEnd, targetEnd] = ends;
  const withoutIpip = { ...ownerHello, channels: ownerHello.channels.filter((kind) => kind !== "ipip") };
  return chooseChannel(request.policy.channel, { ...ownerEnd, hello: withoutIpip }, targetEnd, limits);
}

/** Whether an ipip channel between these addresses exists, in either direction. */
function haveIpip(one: IpAddress, other: IpAddress, remembered: readonly RemapState[]): boolean {
  return remembered.some(
    ({ record }) =>
      !hasEnded(record) &&
      record.owners.some(({ kind, ownerPrivate }) => {
        const ends = [ownerPrivate, entryOf(record).private];
        return kind === "ipip" && ends.includes(one) && ends.includes(other);
      }),
  );
}
