/** The words of nftables that differ between IPv4 and IPv6. Every rule is written once, with these words as parameters. */
import { type AddressFamily, familyOf, type IpAddress } from "../../../core/flow/address.ts";
import type { Chain } from "./table-update.ts";

export interface FamilyWords {
  readonly family: AddressFamily;
  /** Name of the header, and of the family in statements such as `fwd` and `dup`. */
  readonly ip: string;
  readonly saddr: string;
  readonly daddr: string;
  readonly ttl: string;
  readonly icmp: string;
  /** Matches every packet of the family. */
  readonly isFamily: string;
  readonly addressType: string;
  readonly loopback: string;
  /** Key of the sets of TCP flows, in packets from the client (`inbound`) and to the client (`outbound`). */
  readonly inbound: string;
  readonly outbound: string;
  /** The same after the host's own address, as in the sets of a pool. */
  readonly flowIn: string;
  readonly flowOut: string;
  readonly datagramIn: string;
  readonly datagramOut: string;
  /** {@link inbound} and {@link outbound} for UDP. */
  readonly inboundDatagram: string;
  readonly outboundDatagram: string;
  /** Makes the packet's present source the result of the NAT, with a port from this range if one is given. */
  readonly keepSource: (ports?: string) => string;
  /** Name of a chain or set of which each family has one. */
  readonly named: (name: string) => string;
}

function headerWords(ip: string) {
  return {
    ip,
    saddr: `${ip} saddr`,
    daddr: `${ip} daddr`,
    keepSource: (ports?: string) => `snat ${ip} to ${ip} saddr${ports === undefined ? "" : ` : ${ports}`}`,
    inbound: `${ip} saddr . tcp sport . tcp dport`,
    outbound: `${ip} daddr . tcp dport . tcp sport`,
    flowIn: `${ip} daddr . ${ip} saddr . tcp sport . tcp dport`,
    flowOut: `${ip} saddr . ${ip} daddr . tcp dport . tcp sport`,
    datagramIn: `${ip} daddr . ${ip} saddr . udp sport . udp dport`,
    datagramOut: `${ip} saddr . ${ip} daddr . udp dport . udp sport`,
    inboundDatagram: `${ip} saddr . udp sport . udp dport`,
    outboundDatagram: `${ip} daddr . udp dport . udp sport`,
  };
}

export const familyWords: Readonly<Record<AddressFamily, FamilyWords>> = {
  4: {
    family: 4,
    ...headerWords("ip"),
    ttl: "ip ttl",
    icmp: "icmp",
    isFamily: "meta nfproto ipv4",
    addressType: "ipv4_addr",
    loopback: "127.0.0.1",
    named: (name) => name,
  },
  6: {
    family: 6,
    ...headerWords("ip6"),
    ttl: "ip6 hoplimit",
    icmp: "icmpv6",
    isFamily: "meta nfproto ipv6",
    addressType: "ipv6_addr",
    loopback: "::1",
    named: (name) => `${name}_ipv6`,
  },
};

export function wordsOf(address: IpAddress): FamilyWords {
  return familyWords[familyOf(address)];
}

/**
 * Adds the chains for IPv6 to those for IPv4. Rules of a base chain move to a chain of their own, so that IPv4 packets
 * pass only one more rule. Other chains have names that contain a link or address of their family.
 */
export function withIpv6Chains<Rule>(
  ipv4: readonly Chain<Rule | string>[],
  ipv6: readonly Chain<Rule | string>[],
): Chain<Rule | string>[] {
  const { named, isFamily } = familyWords[6];
  const merged = [...ipv4];
  for (const { name, hook, rules } of ipv6) {
    const own = hook === undefined ? name : named(name);
    merged.push({ name: own, rules });
    if (hook === undefined) continue;
    const dispatch = `${isFamily} goto ${own}`;
    const at = merged.findIndex((chain) => chain.name === name);
    const base = merged[at];
    if (base === undefined) merged.unshift({ name, hook, rules: [dispatch] });
    else merged[at] = { ...base, rules: [dispatch, ...base.rules] };
  }
  return merged;
}
