/**
 * Chooses the kind of channel between two instances, and checks that packets of existing connections fit through it.
 *
 * `direct` is preferred because it adds no header: between neighbours with equal MTUs, every packet fits. A tunnel without
 * fragments is chosen only if the devices have room for its header, because existing connections keep the segment size
 * that they negotiated when they were opened. WireGuard and OpenSSH divide packets that don't fit, and join hosts that share
 * no network.
 */

import type { BatonError } from "../api/error.ts";
import type { ChannelKind } from "../api/policy.ts";
import type { MtuVerdict } from "../api/remap.ts";
import {
  type AddressFamily,
  familyOf,
  type IpAddress,
  type Prefix,
  parsePrefix,
  prefixContains,
} from "../flow/address.ts";
import type { LinkId } from "../node/state.ts";
import { linkIdMax } from "../node/state.ts";
import type { Device, NodeHello } from "../node/status.ts";
import type { OwnerLink } from "./record.ts";

export interface End {
  readonly hello: NodeHello;
  readonly private: IpAddress;
}

export type ChosenChannel = Pick<
  OwnerLink,
  | "kind"
  | "mtu"
  | "packetSize"
  | "reason"
  | "ownerLinkAddress"
  | "targetLinkAddress"
  | "ownerKey"
  | "targetKey"
  | "ownerEndpoint"
  | "targetEndpoint"
>;

export type ChannelChoice =
  | { readonly ok: true; readonly channel: ChosenChannel; readonly mtu: MtuVerdict }
  /** `mtu` is absent if there was no channel whose MTU could be checked. */
  | { readonly ok: false; readonly error: BatonError; readonly mtu?: MtuVerdict };

type Tunnel = Exclude<ChannelKind, "direct">;

/**
 * Bytes that a tunnel adds to each packet: outer IP header, and for vxlan UDP, VXLAN and inner Ethernet headers (RFC 7348),
 * for gre a header with a key (RFC 2890), for wireguard UDP header, message header and authentication tag. OpenSSH sends
 * packets over TCP, which divides them as needed.
 */
export const overheadBytes: Readonly<Record<Tunnel, Readonly<Record<AddressFamily, number>>>> = {
  vxlan: { 4: 50, 6: 70 },
  gre: { 4: 28, 6: 48 },
  ipip: { 4: 20, 6: 40 },
  wireguard: { 4: 60, 6: 80 },
  ssh: { 4: 0, 6: 0 },
};

/**
 * Tunnels that `auto` tries, in this order. Networks pass VXLAN's UDP packets more often than the others' protocols;
 * these need less room.
 */
const automaticTunnels = ["vxlan", "gre", "ipip", "wireguard", "ssh"] as const satisfies readonly Tunnel[];

/** The kinds that `auto` tries after this one. */
export function kindsAfter(kind: ChannelKind): readonly ChannelKind[] {
  return kind === "direct" ? automaticTunnels : automaticTunnels.slice(automaticTunnels.indexOf(kind) + 1);
}

export interface EdgeLimits {
  /** Size of the largest packet that the edge delivers. */
  readonly clientMtu: number;
  readonly needsTunnel?: boolean;
}

export function chooseChannel(
  wanted: ChannelKind | "auto",
  owner: End,
  target: End,
  limits: EdgeLimits,
): ChannelChoice {
  const ownerDevice = deviceOf(owner);
  const targetDevice = deviceOf(target);
  if (ownerDevice === undefined)
    return unavailable(
      `${noDevice(owner)}: add it to an interface, ${owner.hello.privateAddresses.includes(owner.private) ? "correct privateAddresses of its agent, " : ""}or give up its connections with policy.follow=false`,
    );
  if (targetDevice === undefined) return unavailable(noDevice(target));
  const packetSize = Math.min(ownerDevice.mtu, limits.clientMtu);
  const room = Math.min(ownerDevice.mtu, targetDevice.mtu);
  const result = (kind: ChannelKind, reason?: string): ChannelChoice => {
    const mtu = carriedBy(kind, room, packetSize, familyOf(owner.private));
    const verdict = { needed: packetSize, carried: Math.max(0, mtu), fits: mtu >= packetSize };
    if (!verdict.fits) return { ...tooSmall(kind, mtu, packetSize, owner, target), mtu: verdict };
    const ends = { ownerLinkAddress: ownerDevice.linkAddress, targetLinkAddress: targetDevice.linkAddress };
    const tunnel = dividing.includes(kind) ? tunnelEnds(kind, owner.hello, target.hello) : {};
    return {
      ok: true,
      channel: { kind, mtu, packetSize, ...(reason && { reason }), ...ends, ...tunnel },
      mtu: verdict,
    };
  };
  const obstacle = directObstacle(owner, ownerDevice, target, targetDevice);
  if (wanted === "direct") return obstacle === undefined ? result("direct") : unavailable(obstacle);
  if (wanted !== "auto") {
    const lacking = [owner, target].find((end) => !supports(end, wanted));
    return lacking === undefined ? result(wanted) : unavailable(unsupported(lacking, wanted));
  }
  if (limits.needsTunnel) return chooseTunnel(owner, target, "the network checks source addresses", result);
  if (obstacle === undefined) return result("direct", "both instances are on one link");
  return chooseTunnel(owner, target, obstacle, result);
}

function chooseTunnel(
  owner: End,
  target: End,
  obstacle: string,
  result: (kind: Tunnel, reason?: string) => ChannelChoice,
): ChannelChoice {
  const possible = automaticTunnels.filter((kind) => supports(owner, kind) && supports(target, kind));
  const apart = [owner, target].every(({ hello }) => hello.tunnelAddress !== undefined);
  const joining = possible.find((kind) => dividing.includes(kind));
  if (apart && joining !== undefined)
    return result(joining, "both instances have a tunnelAddress, so they share no network");
  const fitting = possible.find((kind) => result(kind).ok);
  const [first] = possible;
  if (fitting !== undefined) return result(fitting, `${obstacle}; ${whyTunnel(fitting, first)}`);
  if (first !== undefined) return result(first);
  const lacking = supports(owner, "vxlan") ? target : owner;
  return unavailable(`${unsupported(lacking, "vxlan")}; a direct channel is not possible either: ${obstacle}`);
}

/** Tunnels that divide packets, so that any packet fits. They also join hosts that share no network. */
const dividing: readonly ChannelKind[] = ["wireguard", "ssh"];

/** Size of the largest packet that fits. */
function carriedBy(kind: ChannelKind, room: number, packetSize: number, family: AddressFamily): number {
  if (kind === "direct") return room;
  const mtu = room - overheadBytes[kind][family];
  return dividing.includes(kind) ? Math.max(mtu, packetSize) : mtu;
}

/** Below these sizes a kernel refuses the family, or path MTU discovery gives up. */
const mtuMin: Readonly<Record<AddressFamily, number>> = { 4: 576, 6: 1_280 };

/**
 * Size of the largest packet that fits through an existing channel with the devices that its ends have now. Undefined if the
 * devices set no limit. WireGuard's fragments fit the sender's device, so they fail only at a neighbour with a smaller one.
 */
export function carriedNow(kind: ChannelKind, one: End, other: End): number | undefined {
  const near = deviceOf(one);
  const far = deviceOf(other);
  if (near === undefined || far === undefined || kind === "ssh") return undefined;
  if (kind === "wireguard" && (near.mtu === far.mtu || !sees(near, one.private, other.private))) return undefined;
  const family = familyOf(one.private);
  return Math.max(mtuMin[family], carriedBy(kind, Math.min(near.mtu, far.mtu), 0, family));
}

function supports({ hello }: End, kind: Tunnel): boolean {
  return hello.channels.includes(kind) && (!dividing.includes(kind) || keyOf(hello, kind) !== undefined);
}

function whyTunnel(kind: Tunnel, first: Tunnel | undefined): string {
  if (kind === first) return `both kernels support ${kind}, and its packets fit`;
  return dividing.includes(kind)
    ? `packets fit through no other tunnel, and ${kind} divides them`
    : `packets fit through ${kind}, but not through ${first}`;
}

function keyOf(hello: NodeHello, kind: ChannelKind): string | undefined {
  return kind === "ssh" ? hello.sshKey : hello.wireguardKey;
}

function tunnelEnds(kind: ChannelKind, owner: NodeHello, target: NodeHello): Partial<ChosenChannel> {
  const ownerKey = keyOf(owner, kind);
  const targetKey = keyOf(target, kind);
  // The server of ssh accepts only an address of the target that it knows.
  const ownerEndpoint = kind === "ssh" && target.tunnelAddress === undefined ? undefined : owner.tunnelAddress;
  return {
    ...(ownerKey !== undefined && { ownerKey }),
    ...(targetKey !== undefined && { targetKey }),
    ...(ownerEndpoint !== undefined && { ownerEndpoint }),
    ...(target.tunnelAddress !== undefined && { targetEndpoint: target.tunnelAddress }),
  };
}

/** Returns free link ids. Those in `recent` are reused only if no others are left, the oldest first. */
export function freeLinks(
  count: number,
  used: Pick<ReadonlySet<LinkId>, "has">,
  recent: readonly LinkId[],
): readonly LinkId[] {
  const aged = new Set(recent);
  const fresh: LinkId[] = [];
  for (let link = 1; link <= linkIdMax && fresh.length < count; link++) {
    if (!used.has(link) && !aged.has(link)) fresh.push(link);
  }
  const again = fresh.length < count ? [...aged].filter((link) => !used.has(link)) : [];
  return [...fresh, ...again].slice(0, count);
}

export function deviceOf(end: End): Device | undefined {
  return end.hello.devices.find((device) => device.addresses.some(({ address }) => address === end.private));
}

function directObstacle(owner: End, ownerDevice: Device, target: End, targetDevice: Device): string | undefined {
  if (!sees(ownerDevice, owner.private, target.private) || !sees(targetDevice, target.private, owner.private))
    return `${owner.private} and ${target.private} are not neighbours on one link`;
  const nameless = ownerDevice.linkAddress === "" ? owner : targetDevice.linkAddress === "" ? target : undefined;
  return nameless && `the interface of ${nameless.private} at ${nameless.hello.name} has no link-layer address`;
}

function sees(device: Device, own: IpAddress, other: IpAddress): boolean {
  const address = device.addresses.find((candidate) => candidate.address === own);
  if (address === undefined) return false;
  return prefixContains(networkOf(own, address.prefixLength), other);
}

function networkOf(address: IpAddress, length: number): Prefix {
  const prefix = parsePrefix(`${address}/${length}`);
  if (prefix === undefined) throw new RangeError(`${address}/${length} is not a prefix`);
  return prefix;
}

function noDevice(end: End): string {
  return `${end.hello.name} reports no interface with the address ${end.private}`;
}

function unavailable(message: string): ChannelChoice {
  return { ok: false, error: { code: "CHANNEL_UNAVAILABLE", message } };
}

const modules: Readonly<Record<Exclude<Tunnel, "ssh">, string>> = {
  vxlan: "vxlan",
  gre: "ip_gre",
  ipip: "ipip",
  wireguard: "wireguard",
};

function unsupported({ hello }: End, kind: Tunnel): string {
  if (kind === "ssh") return `${hello.name} does not support ssh: install OpenSSH there, and set sshTunnels: true`;
  return `the kernel of ${hello.name} does not support ${kind}: run modprobe ${modules[kind]} there, and restart its agent`;
}

function tooSmall(kind: ChannelKind, mtu: number, packetSize: number, owner: End, target: End): ChannelChoice {
  const ends = `${owner.hello.name} (${owner.private}) and ${target.hello.name} (${target.private})`;
  const lacking = [owner, target].find((end) => !supports(end, "wireguard"));
  const fragments = `A wireguard channel needs no larger MTU${lacking ? `, but ${unsupported(lacking, "wireguard")}` : ""}`;
  const remedy =
    kind === "direct"
      ? `raise the MTU of their interfaces to ${packetSize}`
      : `raise the MTU of the fabric to ${packetSize + overheadBytes[kind][familyOf(owner.private)]}, or connect both instances to the same link. ${fragments}`;
  const message = `existing connections send packets of up to ${packetSize} bytes, but a ${kind} channel between ${ends} carries ${mtu} bytes at most: ${remedy}`;
  return { ok: false, error: { code: "MTU_TOO_SMALL", message } };
}
