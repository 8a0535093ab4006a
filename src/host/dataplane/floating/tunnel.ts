/** Tunnels between the hosts of a floating address. Each end computes its tunnel from the two hosts' addresses alone. */

import { type AddressFamily, familyOf, type IpAddress, ipAddressFromBytes } from "../../../core/flow/address.ts";
import { fnv1a32 } from "../../../core/flow/shard.ts";
import { overheadBytes } from "../../../core/remap/channel.ts";
import { floatingVxlanPort } from "../../../core/serving/server-ports.ts";

export const tunnelKinds = ["vxlan", "gre", "ipip", "wireguard"] as const;
export type TunnelKind = (typeof tunnelKinds)[number];

export interface Tunnel {
  readonly kind: TunnelKind;
  /** The tunnel's id has 24 bits, and is the same at both ends. */
  readonly id: number;
  /** UDP port of both ends, for the kinds that use UDP. */
  readonly port: number;
  /** Stands for the other end in routes. */
  readonly nextHop: IpAddress;
  /** Size of the largest packet that the tunnel carries without fragments. */
  readonly roomBytes: number;
}

export interface TunnelEnds {
  readonly local: IpAddress;
  readonly address: IpAddress;
}

interface Kind {
  /** The families in which the kernel sends the tunnel's own packets in fragments. */
  readonly fragments: readonly AddressFamily[];
  port(id: number): number;
  /** What a firewall must accept. */
  traffic(port: number, family: AddressFamily): string;
}

const udpPort = (port: number): string => `UDP port ${port}`;

/** The ports are outside Linux's range of ephemeral ports. Each WireGuard device needs its own. */
const kinds: Readonly<Record<TunnelKind, Kind>> = {
  vxlan: { fragments: [4], port: () => floatingVxlanPort, traffic: udpPort },
  gre: { fragments: [], port: () => 0, traffic: () => "IP protocol 47" },
  ipip: { fragments: [], port: () => 0, traffic: (_, family) => `IP protocol ${family === 4 ? 4 : 41}` },
  wireguard: { fragments: [4, 6], port: (id) => 61_000 + (id % 4_096), traffic: udpPort },
};

const ethernetMtu = 1_500;
const devicePrefix = "baton-f-";

const idOf = ({ local, address }: TunnelEnds): number => (fnv1a32(local) + fnv1a32(address)) % 2 ** 24;

export const tunnelDevice = (ends: TunnelEnds): string => devicePrefix + idOf(ends).toString(16).padStart(6, "0");
export const isTunnelDevice = (name: string): boolean => name.startsWith(devicePrefix);

/** Computes this host's end of a tunnel. The result's `mtu` is that of the tunnel's device. */
export function planTunnel(
  kind: TunnelKind,
  ends: TunnelEnds & { readonly index: number },
  pathMtu: number,
): { readonly device: string; readonly mtu: number; readonly tunnel: Tunnel } {
  const id = idOf(ends);
  const family = familyOf(ends.address);
  const roomBytes = Math.min(pathMtu, 65_535) - overheadBytes[kind][family];
  const linkLocal = family === 4 ? [169, 254, 68] : [0xfe, 0x80, ...new Uint8Array(12), 0xba];
  const nextHop = ipAddressFromBytes(Uint8Array.of(...linkLocal, ends.index + 1));
  return {
    device: tunnelDevice(ends),
    mtu: kinds[kind].fragments.includes(family) ? Math.max(roomBytes, ethernetMtu) : roomBytes,
    tunnel: { kind, id, port: kinds[kind].port(id), nextHop, roomBytes },
  };
}

/** The link-layer address of the end that has the address `local`. Both ends compute it, so VXLAN needs no ARP. */
export function tunnelLinkAddress(ends: TunnelEnds): string {
  const id = idOf(ends).toString(16).padStart(6, "0").replace(/../g, ":$&");
  return `02:62${id}:0${ends.local < ends.address ? 1 : 2}`;
}

export const tunnelTraffic = ({ kind, port }: Tunnel, family: AddressFamily): string =>
  kinds[kind].traffic(port, family);
