/**
 * VXLAN tunnels (RFC 7348).
 *
 * The device does not learn addresses from packets. Its remotes are configured, so forged packets can't redirect the
 * tunnel.
 */
import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { attribute, be16Attribute, u8Attribute, u32Attribute } from "../netlink/attributes.ts";
import { addressFromRaw, rawAddress } from "../routing/rtnetlink.ts";
import type { Tunnel, TunnelType } from "./tunnel.ts";

export interface Vxlan extends Tunnel {
  /** 24 bits. */
  readonly vni: number;
  readonly local: IpAddress;
  /** Without it, the device's forwarding database names a remote for each link-layer address. */
  readonly remote?: IpAddress;
  /** UDP destination port. */
  readonly port: number;
  /** The range of UDP source ports, which includes `from` and excludes `to`. The default is the ephemeral ports. */
  readonly sourcePorts?: { readonly from: number; readonly to: number };
  /** Whether the outer UDP header has a checksum; true by default. */
  readonly checksum?: boolean;
}

const field = {
  vni: 1,
  remote4: 2,
  local4: 4,
  learning: 7,
  sourcePorts: 10,
  port: 15,
  remote6: 16,
  local6: 17,
  checksum: 18,
  zeroChecksum6Send: 19,
  zeroChecksum6Receive: 20,
} as const;
const maxVni = 0xffffff;

export function vxlanType(wanted: Vxlan): TunnelType {
  const { vni, local, remote, port, sourcePorts, checksum = true } = wanted;
  if (vni < 0 || vni > maxVni) throw new RangeError(`a VNI must be 0 to ${maxVni}, not ${vni}`);
  const ends =
    familyOf(local) === 4
      ? { local: field.local4, remote: field.remote4 }
      : { local: field.local6, remote: field.remote6 };
  return {
    kind: "vxlan",
    data: [
      u32Attribute(field.vni, vni),
      attribute(ends.local, rawAddress(local)),
      ...(remote === undefined ? [] : [attribute(ends.remote, rawAddress(remote))]),
      be16Attribute(field.port, port),
      ...(sourcePorts === undefined ? [] : [attribute(field.sourcePorts, portRange(sourcePorts))]),
      u8Attribute(field.learning, 0),
      u8Attribute(field.checksum, checksum ? 1 : 0),
      u8Attribute(field.zeroChecksum6Send, checksum ? 0 : 1),
      u8Attribute(field.zeroChecksum6Receive, checksum ? 0 : 1),
    ],
    matches: (data) =>
      data.u32(field.vni) === vni &&
      addressFromRaw(data.bytes(ends.local)) === local &&
      addressFromRaw(data.bytes(ends.remote)) === remote &&
      data.be16(field.port) === port &&
      data.u8(field.learning) === 0 &&
      data.u8(field.checksum) === (checksum ? 1 : 0),
  };
}

/** struct ifla_vxlan_port_range */
function portRange({ from, to }: NonNullable<Vxlan["sourcePorts"]>): Uint8Array {
  return Uint8Array.of(from >> 8, from & 0xff, to >> 8, to & 0xff);
}
