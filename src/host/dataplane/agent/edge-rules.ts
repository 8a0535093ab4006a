/** Rules for edges that baton does not control: the guard around a flip, quiet spare addresses, and the segment size. */

import type { IpAddress } from "../../../core/flow/address.ts";
import type { AgentAddress, LinkId } from "../../../core/node/state.ts";
import type { HookChain, Rule } from "../nft/hook-chains.ts";
import { arrivedMark, formatMark } from "../nft/mark.ts";
import { oldPathCounter, setName } from "../nft/names.ts";
import { tcpPacketHeaderBytes } from "../packets/packet.ts";
import { markEgress } from "./carriers.ts";
import type { RuleScope } from "./rule-scope.ts";

const isReset = "tcp flags & rst == rst";

export function edgeChains(scope: RuleScope): HookChain[] {
  const { saddr, daddr } = scope.words;
  const { addresses } = scope.state;
  const arriving = (set: string): string => `${daddr} ${set} ${scope.outsideFabric(saddr)}`;
  const leaving = (set: string): string => `${saddr} ${set} ${scope.outsideFabric(daddr)}`;
  const guarded = addresses.filter((address) => address.guarded);
  const muted = addresses.filter((address) => address.muted);
  return [
    {
      name: "prerouting_edge",
      hook: "type filter hook prerouting priority raw - 10",
      rules: [
        ...lowerSegments(scope, arriving),
        // A reply that leaves with a wrong public address is answered with a reset that has the exact sequence number.
        // That reset comes through the channel if the reply has left from the target.
        ...scope.listed("guarded", ownOf(guarded), (set) => [`${isReset} ${arriving(set)} drop`]),
        ...scope.byAddress("old_path", daddr, guarded, (address) => countOldPath(scope, address)),
      ],
    },
    {
      name: "prerouting_flipped",
      hook: "type filter hook prerouting priority mangle - 10",
      rules: scope.byAddress("guarded", daddr, guarded, (address) => noteFlip(scope, address)),
    },
    {
      name: "postrouting_edge",
      hook: "type filter hook postrouting priority srcnat + 12",
      rules: [
        ...lowerSegments(scope, leaving),
        // A part of the edge may still bring packets of the target's connections.
        ...scope.listed("guarded", ownOf(guarded), (set) => [`${isReset} ${leaving(set)} drop`]),
        ...scope.listed("muted", ownOf(muted), (set) => [`${leaving(set)} oifname != "lo" meta l4proto tcp drop`]),
        ...quietSpares(scope),
      ],
    },
  ];
}

function ownOf(addresses: readonly AgentAddress[]): IpAddress[] {
  return addresses.map((address) => address.private);
}

/** The link that replies begin or cease to use when the kernel notices the flip. Undefined if it awaits no flip. */
export function awaitedFlip({ guarded, returning, egress }: AgentAddress): LinkId | undefined {
  return (guarded && egress.kind === "armed") || (returning && egress.kind === "channel") ? egress.link : undefined;
}

/** The link of a source that waits for its provider to move the packets. */
export function oldPathLink({ guarded, egress }: AgentAddress): LinkId | undefined {
  return guarded && egress.kind === "armed" ? egress.link : undefined;
}

/** Packets from the channel count too. They have reached the target, which ends the wait anyway. */
function countOldPath(scope: RuleScope, address: AgentAddress): string[] {
  const { saddr, daddr } = scope.words;
  const link = oldPathLink(address);
  if (link === undefined) return [];
  const ofClient = `${scope.outsideFabric(saddr)} ${saddr} != ${scope.state.probeSource} iifname != "lo"`;
  return [`${ofClient} meta l4proto { tcp, udp } ${scope.count(oldPathCounter(link), daddr)}`];
}

/** The first packet of an open connection that comes the new way shows that the edge has flipped. */
function noteFlip(scope: RuleScope, address: AgentAddress): string[] {
  const { saddr, daddr } = scope.words;
  const link = awaitedFlip(address);
  if (link === undefined) return [];
  const { marks } = scope.host;
  const newWay = address.returning
    ? `meta mark & ${formatMark(marks.mask)} != ${formatMark(arrivedMark(marks))} iifname != "lo" ${scope.outsideFabric(saddr)}`
    : scope.hasMark(arrivedMark(marks));
  const note = `add ${scope.set(setName.ofLink("flipped", link))} { ${daddr} . meta nfproto }`;
  return [`${newWay} ct state established ${note}`];
}

/**
 * Owner, egress: replies the new way from then on, long before the provider confirms the flip. `own` is the field with the own
 * address, and `accept` the end of a rule that accepts the packet.
 */
export function afterFlip(scope: RuleScope, address: AgentAddress, own: string, accept = "accept"): string[] {
  const link = awaitedFlip(address);
  if (link === undefined) return [];
  const hasFlipped = `${own} . meta nfproto ${scope.set(setName.ofLink("flipped", link))}`;
  return address.returning ? [`${hasFlipped} ${accept}`] : markEgress(scope, link, own, hasFlipped);
}

/** Only the answer to a packet of an unknown connection is a reset without ACK. */
function quietSpares({ words: { saddr, daddr }, state, outsideFabric }: RuleScope): string[] {
  const spares = [...(state.spares ?? []), ...state.addresses.flatMap((entry) => (entry.quiet ? entry.private : []))];
  if (spares.length === 0) return [];
  return [`tcp flags & (rst | ack) == rst ${saddr} { ${spares.join(", ")} } ${outsideFabric(daddr)} drop`];
}

/** The kernel never raises the size. */
function lowerSegments(scope: RuleScope, matchOf: (set: string) => string): Rule[] {
  const headerBytes = tcpPacketHeaderBytes(scope.family);
  return [...Map.groupBy(scope.state.addresses, ({ packetSize }) => packetSize)].flatMap(([size, same]) =>
    size === undefined
      ? []
      : scope.listed(`segments_${size}`, ownOf(same), (set) => [
          `tcp flags & syn == syn ${matchOf(set)} tcp option maxseg size set ${size - headerBytes}`,
        ]),
  );
}
