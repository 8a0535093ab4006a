/** The state of the floating addresses as this host's kernel knows it. The agent and the command line both read it. */
import { type FloatingAddress, type PeerSet, peerSet, peerSets, peersOf } from "../../dataplane/floating/layout.ts";
import { familyOf, type IpAddress } from "../../flow/address.ts";
import { listDevices } from "../../kernel/devices/device.ts";
import { findNeighbour } from "../../kernel/routing/neighbour.ts";
import type { Census } from "./census.ts";
import { segmentOf, type Trouble } from "./segments.ts";

export interface PeerView {
  readonly address: IpAddress;
  /** `busy`: it has connections of the address, or has not reported lately. */
  readonly role: "holder" | "idle" | "busy";
  /** Absent if packets reach the peer and come back. */
  readonly trouble?: Trouble;
}

type PeerSets = Readonly<Record<PeerSet, ReadonlySet<IpAddress> | undefined>>;

/** The peers of each floating address. */
export function surveyPeers(census: Census, addresses: readonly FloatingAddress[]): ReadonlyMap<IpAddress, PeerView[]> {
  const devices = listDevices(census.routes);
  const views = new Map<IpAddress, PeerView[]>(addresses.map(({ address }) => [address, []]));
  for (const peer of peersOf(addresses)) {
    const entries = peerSets.map((kind) => [kind, census.addressesIn(familyOf(peer), peerSet(kind, peer))]);
    const sets = Object.fromEntries(entries) as PeerSets;
    const segment = segmentOf(peer, addresses, devices);
    const isNeighbour = segment.ok && (findNeighbour(census.routes, segment.value)?.linkAddress ?? "") !== "";
    for (const { address, peers } of addresses) {
      if (!peers.includes(peer)) continue;
      const trouble = segment.ok ? troubleOf(address, peer, sets, isNeighbour, segment.value.local) : segment.error;
      const role = sets.holding?.has(address) ? "holder" : sets.idle?.has(address) ? "idle" : "busy";
      views.get(address)?.push({ address: peer, role, ...(trouble && { trouble }) });
    }
  }
  return views;
}

function troubleOf(
  address: IpAddress,
  peer: IpAddress,
  { asking, answering, full_size: fullSize }: PeerSets,
  isNeighbour: boolean,
  local: IpAddress,
): Trouble | undefined {
  if (asking === undefined)
    return { found: `baton has no rules for the peer ${peer}`, next: "start or restart baton's agent" };
  if (!isNeighbour)
    return {
      found: `no host answers at ${peer}`,
      next: "start the peer, or correct its address with baton floating add",
    };
  if (!asking.has(address))
    return {
      found: `no test packet for ${address} leaves this host for ${peer}`,
      next: "start or restart baton's agent, and let this host's firewall send TCP packets to port 9 of the address",
    };
  if (!answering?.has(address))
    return {
      found: `${peer} does not return test packets for ${address}`,
      next: `run  baton floating add ${address} --peer ${local}  there, and let its firewall send untracked packets`,
    };
  if ((fullSize?.size ?? 0) === 0)
    return {
      found: `${peer} does not return test packets of full size`,
      next: "give both hosts and the network between them the same MTU",
    };
  return undefined;
}

export function troublesOf(views: ReadonlyMap<IpAddress, readonly PeerView[]>): Trouble[] {
  const troubles = [...views.values()].flat().flatMap(({ trouble }) => trouble ?? []);
  return [...new Map(troubles.map((trouble) => [trouble.found, trouble])).values()];
}
