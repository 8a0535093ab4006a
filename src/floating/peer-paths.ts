/** Chooses the way to a peer: the network segment that this host shares with it, or a tunnel. Pure. */
import type { Result } from "../core/api/result.ts";
import { familyOf, type IpAddress, isLinkScoped, parsePrefix, prefixContains } from "../core/flow/address.ts";
import type { ChannelSettings, FloatingAddress, PeerPath } from "../host/dataplane/floating/layout.ts";
import { planTunnel, tunnelDevice } from "../host/dataplane/floating/tunnel.ts";
import type { NetworkDevice } from "../host/kernel/devices/device.ts";
import type { Path } from "../host/kernel/routing/route.ts";

/** A fault that an operator should mend, and how. */
export interface Trouble {
  readonly found: string;
  readonly next: string;
}

export interface HostNetwork {
  readonly devices: readonly NetworkDevice[];
  pathTo(address: IpAddress): Path | undefined;
}

export const channelSettingKeys = ["channel", "return", "local", "keyFile"] as const;

/** A setting holds for the peer if any of the addresses that it shares has it. */
export function settingsOf(peer: IpAddress, addresses: readonly FloatingAddress[]): ChannelSettings {
  const shared = addresses.filter(({ peers }) => peers.includes(peer));
  return Object.fromEntries(channelSettingKeys.map((key) => [key, shared.find((each) => each[key])?.[key]]));
}

/** @param index the peer's number, which only a caller that changes the kernel needs */
export function pathToPeer(
  peer: IpAddress,
  addresses: readonly FloatingAddress[],
  host: HostNetwork,
  index = 0,
): Result<PeerPath, Trouble> {
  const settings = settingsOf(peer, addresses);
  const { channel = "auto", local } = settings;
  const all = host.devices.flatMap((device) => device.addresses.map((each) => ({ ...each, device })));
  if (all.some(({ address }) => address === peer))
    return fail(`the peer ${peer} is an address of this host`, "name the other host's own address as the peer");
  if (local !== undefined && !all.some(({ address }) => address === local))
    return fail(
      `${local} is no address of this host`,
      "name with --local the address by which the peers know this host",
    );
  const near = all.filter(({ address, prefixLength, device }) => {
    const prefix = parsePrefix(`${address}/${prefixLength}`);
    return device.linkAddress !== "" && prefix !== undefined && prefixContains(prefix, peer);
  });
  const isOwn = (address: IpAddress): boolean =>
    (local ?? address) === address && !addresses.some((floating) => floating.address === address);
  if (channel !== "direct" && (channel !== "auto" || near.length === 0))
    return tunnelTo({ address: peer, index }, settings, host, isOwn);
  // The oldest address is the least likely to float. The kernel lists it first in IPv4, and last in IPv6.
  const own = (familyOf(peer) === 4 ? near : near.toReversed()).find(({ address }) => isOwn(address));
  if (own !== undefined) {
    const { name: device, mtu } = own.device;
    return { ok: true, value: { address: peer, index, device, local: own.address, mtu, returnPath: "direct" } };
  }
  if (near[0] !== undefined && local === undefined) return cannotFloat(near[0].address, `on the network of ${peer}`);
  return fail(
    `the peer ${peer} is on no network segment of ${local ?? "this host"}`,
    "name an address that the peer has on such a segment, or choose a tunnel with --channel",
  );
}

function tunnelTo(
  { address: peer, index }: Pick<PeerPath, "address" | "index">,
  { channel, return: returnPath = "channel", local: named }: ChannelSettings,
  { devices, pathTo }: HostNetwork,
  isOwn: (address: IpAddress) => boolean,
): Result<PeerPath, Trouble> {
  const path = pathTo(peer);
  const uplink = devices.find((device) => device.index === path?.device);
  if (path === undefined || uplink === undefined)
    return fail(`this host has no route to the peer ${peer}`, "add a route, or correct the peer's address");
  const addressesOf = (some: readonly NetworkDevice[]): IpAddress[] =>
    some.flatMap((device) => device.addresses.map(({ address }) => address));
  const hasTunnel = (local: IpAddress): boolean =>
    devices.some(({ name }) => name === tunnelDevice({ local, address: peer }));
  // A tunnel keeps its address when the route changes. The kernel may choose a floating address as the source.
  const local = [named, ...addressesOf(devices).filter(hasTunnel), path.source, ...addressesOf([uplink])].find(
    (address) => address && familyOf(address) === familyOf(peer) && !isLinkScoped(address) && isOwn(address),
  );
  if (local === undefined) return cannotFloat(path.source, `on the way to ${peer}`);
  const ends = { address: peer, index, local };
  const kind = channel === undefined || channel === "auto" || channel === "direct" ? "vxlan" : channel;
  return { ok: true, value: { ...ends, ...planTunnel(kind, ends, path.mtu ?? uplink.mtu), returnPath } };
}

function cannotFloat(address: IpAddress | undefined, where: string): Result<never, Trouble> {
  const next = "name the address that moves between the hosts, not this host's own";
  if (address === undefined) return fail(`this host has no address ${where}`, "name its own address with --local");
  return fail(`${address} is this host's only address ${where}, so it can't float`, next);
}

function fail(found: string, next: string): Result<never, Trouble> {
  return { ok: false, error: { found, next } };
}
