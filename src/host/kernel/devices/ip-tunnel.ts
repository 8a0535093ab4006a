/**
 * Point-to-point tunnels that carry IP packets in packets of the same family: IP in IP (RFC 2003, RFC 2473), and
 * GRE with a key (RFC 2890).
 *
 * The kernel accepts only one IP-in-IP tunnel between the same two addresses. GRE tunnels are distinguished by their keys.
 */
import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { attribute, be16Attribute, be32Attribute, u8Attribute, u32Attribute } from "../netlink/attributes.ts";
import { addressFromRaw, rawAddress } from "../routing/rtnetlink.ts";
import type { TunnelType } from "./tunnel.ts";

export interface IpTunnelEnds {
  readonly local: IpAddress;
  readonly remote: IpAddress;
}

const ipipField = { local: 2, remote: 3, hopLimit: 4, ipv6Flags: 8 } as const;
const greField = {
  inputFlags: 2,
  outputFlags: 3,
  inputKey: 4,
  outputKey: 5,
  local: 6,
  remote: 7,
  hopLimit: 8,
  ipv6Flags: 13,
} as const;
/** GRE_KEY: the header has a key. */
const hasKey = 0x2000;
/** IP6_TNL_F_IGN_ENCAP_LIMIT: no extension header, which would take eight more bytes. */
const noEncapsulationLimit = 1;
const hopLimit = 64;

export function ipipType({ local, remote }: IpTunnelEnds): TunnelType {
  return {
    kind: familyOf(remote) === 4 ? "ipip" : "ip6tnl",
    data: [
      attribute(ipipField.local, rawAddress(local)),
      attribute(ipipField.remote, rawAddress(remote)),
      ...ipv6Attributes(remote, ipipField),
    ],
    matches: (data) =>
      addressFromRaw(data.bytes(ipipField.local)) === local && addressFromRaw(data.bytes(ipipField.remote)) === remote,
  };
}

export function greType({ local, remote, key }: IpTunnelEnds & { readonly key: number }): TunnelType {
  return {
    kind: familyOf(remote) === 4 ? "gre" : "ip6gre",
    data: [
      be16Attribute(greField.inputFlags, hasKey),
      be16Attribute(greField.outputFlags, hasKey),
      be32Attribute(greField.inputKey, key),
      be32Attribute(greField.outputKey, key),
      attribute(greField.local, rawAddress(local)),
      attribute(greField.remote, rawAddress(remote)),
      ...ipv6Attributes(remote, greField),
    ],
    matches: (data) =>
      data.be32(greField.inputKey) === key &&
      data.be32(greField.outputKey) === key &&
      addressFromRaw(data.bytes(greField.local)) === local &&
      addressFromRaw(data.bytes(greField.remote)) === remote,
  };
}

function ipv6Attributes(remote: IpAddress, field: typeof ipipField | typeof greField): readonly Uint8Array[] {
  if (familyOf(remote) === 4) return [];
  return [u8Attribute(field.hopLimit, hopLimit), u32Attribute(field.ipv6Flags, noEncapsulationLimit)];
}
