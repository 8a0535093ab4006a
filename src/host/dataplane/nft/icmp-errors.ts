/**
 * Rules that translate ICMP errors inside and out (RFC 5508, REQ-4).
 *
 * An ICMP error quotes the packet that caused it, and the receiving kernel finds the connection by the quoted addresses.
 * So a host that translates a packet must also translate the errors about it: the error's own addresses and the quoted ones.
 *
 * The quoted IP header has a checksum of its own. If it is corrected together with the quoted address, the sum over both
 * stays the same, and the ICMP checksum stays valid. But nft corrects only the checksum of the outer header, when an
 * address there is written. So the rules exchange the two checksums, translate the outer destination in the same way as
 * the quoted address, and exchange the checksums back.
 *
 * Meanwhile the outer destination is free for intermediate values, because a valid error contains it twice: it is sent
 * to the source of the quoted packet. If an error was forged and the two differ, one of its checksums ends up wrong, and
 * its receiver drops it.
 *
 * IPv6 headers have no checksum, but that of ICMPv6 covers the outer addresses as well as the quoted ones, and nft
 * corrects it. So the same steps work without the exchange.
 */

import { type AddressFamily, familyOf, type IpAddress, ipAddressToBytes } from "../../../core/flow/address.ts";
import type { AgentAddress, Link, LinkId } from "../../../core/node/state.ts";
import { markEgress } from "../agent/carriers.ts";
import { ownersWithAffinity } from "../agent/new-flows.ts";
import type { Chain, RuleScope } from "../agent/rule-scope.ts";
import type { Rule } from "./hook-chains.ts";
import { hasRole, packetMark } from "./mark.ts";
import { type FollowSet, setName } from "./names.ts";
import { oneOf } from "./one-of.ts";
import type { PortTranslation } from "./port-rules.ts";
import { familyWords, wordsOf } from "./rule-family.ts";

/** Fields as nft's raw payload expressions: base, offset and length in bits. Writes to them correct no checksum. */
const [icmpStart, icmpUnused] = ["@th,0,32", "@th,32,32"];
const [outerChecksum, quotedChecksum, spareHalf] = ["@nh,80,16", "@th,144,16", "@nh,128,16"];
const formats = {
  4: {
    isError: "icmp type { destination-unreachable, time-exceeded, parameter-problem }",
    outer: { source: "@nh,96,32", destination: "@nh,128,32" },
    quoted: {
      hasPlainHeader: "@th,64,8 0x45",
      protocol: "@th,136,8",
      source: "@th,160,32",
      destination: "@th,192,32",
      destinationStart: "@th,192,32",
      ports: "@th,224,32",
      sourcePort: "@th,224,16",
      destinationPort: "@th,240,16",
    },
    exchangeChecksums: `${spareHalf} set ${outerChecksum} ${outerChecksum} set ${quotedChecksum} ${quotedChecksum} set ${spareHalf} `,
  },
  6: {
    isError: "icmpv6 type { destination-unreachable, packet-too-big, time-exceeded, parameter-problem }",
    outer: { source: "@nh,64,128", destination: "@nh,192,128" },
    quoted: {
      hasPlainHeader: "@th,64,8 & 0xf0 == 0x60",
      protocol: "@th,112,8",
      source: "@th,128,128",
      destination: "@th,256,128",
      destinationStart: "@th,256,32",
      ports: "@th,384,32",
      sourcePort: "@th,384,16",
      destinationPort: "@th,400,16",
    },
    exchangeChecksums: "",
  },
} as const satisfies Record<AddressFamily, unknown>;
const protocolNumbers = { tcp: 6, udp: 17 } as const;

export function isIcmpError(family: AddressFamily): string {
  return formats[family].isError;
}

export function isTooBig(family: AddressFamily): string {
  return family === 4 ? "icmp type destination-unreachable icmp code frag-needed" : "icmpv6 type packet-too-big";
}

export function quotesProtocol(family: AddressFamily, protocol: keyof typeof protocolNumbers): string {
  return `${formats[family].quoted.protocol} ${protocolNumbers[protocol]}`;
}

export function quotedDestinationPort(family: AddressFamily): string {
  return formats[family].quoted.destinationPort;
}

/** Matches the error with which a host says that nothing listens at a port. */
export function isPortUnreachable(family: AddressFamily): string {
  const { icmp } = familyWords[family];
  return `${icmp} type destination-unreachable ${icmp} code port-unreachable`;
}

/**
 * Parts of rules that look up the quoted flow of a "port unreachable". Its source is the address that the client has asked. The sets
 * have typed keys, so `exposePorts` copies the quoted ports to where an ordinary packet has them. The unused field keeps what was there.
 */
export function portUnreachable(family: AddressFamily) {
  const { quoted } = formats[family];
  return {
    matches: `${isPortUnreachable(family)} ${icmpUnused} 0 ${quoted.hasPlainHeader} ${quoted.ports} != 0`,
    quotes: (protocol: keyof typeof protocolNumbers) => quotesProtocol(family, protocol),
    exposePorts: `${icmpUnused} set ${icmpStart} ${icmpStart} set ${quoted.ports}`,
    restoreHeader: `${icmpStart} set ${icmpUnused} ${icmpUnused} set 0`,
  };
}

/**
 * Gateway: a condition for the errors that {@link errorsFromPublic} and {@link errorsToPublic} translate. It also ensures
 * that the packet has the fields which they write, so that no rule stops halfway.
 */
export function quotesPacket(family: AddressFamily): string {
  const { isError, quoted } = formats[family];
  return `${isError} ${quoted.destination} != 0`;
}

/** Gateway: translates errors about packets that an instance has sent. Returns if there is no mapping. */
export function errorsFromPublic(family: AddressFamily, counter: string): readonly string[] {
  const { daddr, named } = familyWords[family];
  const { outer, quoted, exchangeChecksums } = formats[family];
  const translate = `${daddr} set ${daddr} map @${named("to_private")}`;
  return [
    `${exchangeChecksums}${outer.destination} set ${quoted.source}`,
    translate,
    `${exchangeChecksums}${outer.destination} set ${quoted.source}`,
    `${translate} ${copyAddress(outer.destination, quoted.source)} notrack ${counter} accept`,
  ];
}

/** Gateway: the same for errors about packets from a port with a mapping of its own. */
export function errorToPort({ address, protocol, number, private: own }: PortTranslation, counter: string): string {
  const { daddr } = wordsOf(address);
  const { outer, quoted, exchangeChecksums } = formats[familyOf(address)];
  const translate = `${exchangeChecksums}${outer.destination} set ${rawAddress(address)} ${daddr} set ${own}`;
  return [
    `${daddr} ${address} ${quoted.source} ${rawAddress(address)} ${quoted.hasPlainHeader} ${quoted.protocol} ${protocolNumbers[protocol]} ${quoted.sourcePort} ${number}`,
    `${translate} ${translate} ${copyAddress(outer.destination, quoted.source)} notrack ${counter} accept`,
  ].join(" ");
}

/** Gateway, prerouting: routers of the fabric send errors too. Connection tracking knows none of these packets. */
export function errorFromFabric(family: AddressFamily): string {
  return `${formats[family].isError} fib daddr type != local notrack`;
}

/** Gateway, forward: errors that may pass, because {@link errorsToPublic} translates them or they are dropped. */
export function errorMayLeave(family: AddressFamily, inside: string): string {
  const { saddr } = familyWords[family];
  return `${formats[family].isError} ${saddr} ${inside} accept`;
}

/**
 * Gateway: translates errors about packets from clients. They come from an instance, from this gateway or from a router
 * of the fabric; the latter has no public address, so its errors get the address that the client has sent to.
 */
export function errorsToPublic(family: AddressFamily, inside: string | undefined, counter: string): readonly string[] {
  const { saddr, daddr, named } = familyWords[family];
  const { outer, quoted, exchangeChecksums } = formats[family];
  const setSource =
    inside === undefined ? [] : [`${saddr} ${inside} ${saddr} set ${daddr} map @${named("to_public")} ${counter}`];
  return [
    `${outer.destination} set ${quoted.destination}`,
    ...setSource,
    `${exchangeChecksums}${outer.destination} set ${quoted.destination}`,
    `${daddr} set ${daddr} map @${named("to_public")}`,
    `${copyAddress(outer.destination, quoted.destination)} ${exchangeChecksums}${outer.destination} set ${quoted.source}`,
  ];
}

/** Holder, prerouting: sends errors about packets of followed connections to {@link errorsToOwners}. */
export function decideErrors(scope: RuleScope): Rule[] {
  const { isError, quoted } = formats[scope.family];
  return scope.byAddress(
    "errors",
    scope.words.daddr,
    scope.state.addresses.filter(({ follows }) => follows.length > 0),
    (address) => `jump ${scope.chain("errors", address.private)}`,
    `${isError} ${quoted.hasPlainHeader} ${quoted.ports} != 0`,
  );
}

/**
 * Holder: sends errors about followed connections to their owner. The sets have typed keys, which raw expressions can't
 * be compared with. So the quoted client address and ports are copied to where an ordinary packet has them. The quoted addresses
 * keep the overwritten fields, because the outer header has both of them meanwhile. The ports are copied together, so the
 * client's is the destination port: nft 1.1 gives a single port a type, and refuses a raw value for it.
 */
export function errorsToOwners(scope: RuleScope, address: AgentAddress): readonly Chain[] {
  const { saddr, daddr } = scope.words;
  const { outer, quoted } = formats[scope.family];
  const links = address.follows.flatMap(({ link }) => scope.linkOf(link) ?? []);
  // Within this chain the mark has the owner's place in the list, and not the id of its link.
  const ofOwner = (link: LinkId): number =>
    packetMark(scope.host.marks, "followed", links.findIndex(({ id }) => id === link) + 1);
  const mark = (protocol: keyof typeof protocolNumbers, kind: FollowSet, markOf: (link: LinkId) => number) =>
    links.map(
      ({ id }) =>
        `${quotesProtocol(scope.family, protocol)} ${daddr} . ${saddr} . th dport . th sport ${scope.set(setName.ofLink(kind, id))} ${scope.setMark(markOf(id))}`,
    );
  const quotesOtherProtocol = Object.values(protocolNumbers)
    .map((number) => `${quoted.protocol} != ${number}`)
    .join(" ");
  const rules = [
    [
      scope.setMark(0),
      copyAddress(outer.source, quoted.source),
      `${outer.source} set ${quoted.destination}`,
      `${quoted.destinationStart} set ${icmpStart}`,
      `${icmpStart} set ${quoted.ports}`,
    ].join(" "),
    // The last match decides, so the order is the reverse of the order for packets (holder-rules.ts).
    ...mark("tcp", "closing", ofOwner),
    ...mark("tcp", "half", ofOwner),
    ...mark("tcp", "learnt", ofOwner),
    ...mark("tcp", "opened", ofOwner),
    ...mark("tcp", "own_syn", () => 0),
    ...mark("tcp", "follow", ofOwner),
    ...mark("udp", "asked", ofOwner),
    ...mark("udp", "udp_learnt", ofOwner),
    ...mark("udp", "udp", ofOwner),
    ...ownersWithAffinity(address).map(
      ({ link }) =>
        `${quotesOtherProtocol} ${daddr} . ${saddr} ${scope.set(setName.ofLink("clients", link))} ${scope.setMark(ofOwner(link))}`,
    ),
    [
      `${icmpStart} set ${quoted.destinationStart}`,
      copyAddress(outer.source, quoted.destination),
      `${outer.source} set ${quoted.source}`,
      copyAddress(outer.destination, quoted.source),
    ].join(" "),
    ...links.map(({ id, hostAddress }) => {
      const next = scope.chain(hostAddress === undefined ? "error_link" : "follow_link", id);
      return `${scope.hasMark(ofOwner(id))} goto ${next}`;
    }),
  ];
  const translating = links.filter(({ hostAddress }) => hostAddress === undefined);
  return [
    { name: scope.chain("errors", address.private), rules },
    ...translating.map((link) => errorToOwner(scope, link)),
  ];
}

/** Gives the quoted packet the owner's address. The outer destination is the own address again at the end. */
function errorToOwner(scope: RuleScope, link: Link): Chain {
  const { daddr } = scope.words;
  const { outer, quoted, exchangeChecksums } = formats[scope.family];
  const translate = [
    `${exchangeChecksums}${outer.destination} set ${quoted.source}`,
    `${daddr} set ${scope.peerOf(link)}`,
  ];
  const rules = [
    ...scope.markAs("followed", link.id, daddr),
    ...translate,
    ...translate,
    copyAddress(outer.destination, quoted.source),
    `${daddr} set ${scope.ownOfMark(link.id)}`,
    `goto ${scope.chain("follow_link", link.id)}`,
  ];
  return { name: scope.chain("error_link", link.id), rules };
}

/** Holder, postrouting: leads the errors that quote an owner to {@link errorChains}. */
export function errorsToClients(scope: RuleScope): Rule[] {
  if (scope.heldLinks.length === 0) return [];
  const { isError, quoted } = formats[scope.family];
  const owners = oneOf(Array.from(new Set(scope.heldLinks.map(({ peerPrivate }) => peerPrivate)), rawAddress));
  const toClient = scope.outsideFabric(scope.words.daddr);
  return [`${isError} ${quoted.destination} ${owners} ${toClient} jump ${errorChainName(scope)}`];
}

function errorChainName({ words, heldLinks }: RuleScope): string {
  return words.named(heldLinks[0]?.hostAddress === undefined ? "errors_to_clients" : "on_host_errors_to_clients");
}

/**
 * Holder: translates errors about packets that it has sent to an owner. They come from the owner
 * or from this host, for example if a packet is too large for the channel.
 *
 * No rule has both a raw address and a match of the family. nft 1.1 would list that address by its name, and then refuse the listing.
 */
export function errorChains(scope: RuleScope): Chain[] {
  if (scope.heldLinks.length === 0) return [];
  const { daddr } = scope.words;
  const { outer, quoted, exchangeChecksums } = formats[scope.family];
  const shared = sharedPeers(scope.heldLinks);
  const translations = scope.heldLinks.map(({ id, hostAddress, peerPrivate, localPrivate }) => {
    if (hostAddress === undefined) return `${daddr} set ${daddr} map ${scope.table("own_of_served", id)}`;
    if (!shared.has(peerPrivate)) return `${daddr} ${peerPrivate} ${daddr} set ${localPrivate}`;
    return `${daddr} ${peerPrivate} ${hasRole(scope.host.marks, "followed")} ${daddr} set ${scope.ownOfMark(id)} ${scope.setMark(0)}`;
  });
  const rules = [
    `${exchangeChecksums}${outer.destination} set ${quoted.destination}`,
    ...new Set(translations),
    `${copyAddress(outer.destination, quoted.destination)} ${exchangeChecksums}${outer.destination} set ${quoted.source}`,
  ];
  return [{ name: errorChainName(scope), rules }];
}

/**
 * The owners of several addresses that are on both hosts. A packet for any of them has the owner's address while the holder routes it.
 * So only the mark tells which address an error is about, and the kernel copies it to its errors only with `fwmark_reflect`.
 */
export function sharedPeers(links: readonly Link[]): ReadonlySet<IpAddress> {
  const held = links.filter(({ ownerEnd, hostAddress }) => !ownerEnd && hostAddress !== undefined);
  const byPeer = Map.groupBy(held, ({ peerPrivate }) => peerPrivate);
  return new Set([...byPeer].flatMap(([peer, same]) => (same.length > 1 ? peer : [])));
}

/**
 * Owner, input: IPv6 divides a datagram by the MTU of its final route, which is that of the channel. With this mark and
 * `fwmark_reflect`, the kernel notes a smaller MTU there. If a socket forbids fragments, the kernel then sends itself
 * an error, which without a mark corrects the route that the socket sees.
 */
export function smallerPaths(scope: RuleScope): Rule[] {
  const { daddr } = scope.words;
  if (scope.family === 4) return [];
  const rulesOf = ({ egress }: AgentAddress): string[] =>
    egress.kind === "channel" || egress.kind === "direct" || egress.kind === "relayed"
      ? [...markEgress(scope, egress.link, daddr, 'iifname != "lo"'), `iifname "lo" ${scope.setMark(0)}`]
      : [];
  return scope.byAddress("paths", daddr, scope.state.addresses, rulesOf, `${isTooBig(6)} ${quotesProtocol(6, "udp")}`);
}

/**
 * Copies an address of the outer header into the quoted one, in two halves. nft lists a whole address by its name, and then
 * refuses to load that listing, because the types of the two fields differ. nft 1.1 refuses the other direction too, but new
 * kernels don't write half of an outer address.
 */
function copyAddress(from: string, to: string): string {
  const half = (field: string, index: number): string => {
    const [base, offset, bits] = field.split(",");
    return `${base},${Number(offset) + (index * Number(bits)) / 2},${Number(bits) / 2}`;
  };
  return [0, 1].map((index) => `${half(to, index)} set ${half(from, index)}`).join(" ");
}

/** An address as the number that raw expressions are compared with. */
function rawAddress(address: IpAddress): string {
  return `0x${Array.from(ipAddressToBytes(address).subarray(familyOf(address) === 4 ? 12 : 0), (byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}
