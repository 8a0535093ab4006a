/** Rules for edges that baton does not control: the guard around a flip, quiet spare addresses, and the segment size. */

import type { AgentAddress, AgentState, LinkId } from "../../../core/node/state.ts";
import { each, type HookChain } from "../nft/hook-chains.ts";
import { arrivedMark, formatMark, packetMark } from "../nft/mark.ts";
import { oldPathCounter, setName } from "../nft/names.ts";
import { tcpPacketHeaderBytes } from "../packets/packet.ts";
import type { RuleScope } from "./rule-scope.ts";

const isReset = "tcp flags & rst == rst";

export function edgeChains(scope: RuleScope): HookChain[] {
  const { saddr, daddr } = scope.words;
  const { addresses } = scope.state;
  const arriving = ({ private: own }: AgentAddress): string => `${daddr} ${own} ${scope.outsideFabric(saddr)}`;
  const leaving = ({ private: own }: AgentAddress): string => `${saddr} ${own} ${scope.outsideFabric(daddr)}`;
  const guarded = addresses.filter((address) => address.guarded);
  return [
    {
      name: "prerouting_edge",
      hook: "type filter hook prerouting priority raw - 10",
      rules: [
        ...each("segments", addresses, (address) => lowerSegments(scope, address, arriving(address))),
        // A reply that leaves with a wrong public address is answered with a reset that has the exact sequence number.
        // That reset comes through the channel if the reply has left from the target.
        ...each("resets", guarded, (address) => `${arriving(address)} ${isReset} drop`),
        ...each("old_path", guarded, (address) => countOldPath(scope, address, arriving(address))),
      ],
    },
    {
      name: "prerouting_flipped",
      hook: "type filter hook prerouting priority mangle - 10",
      rules: each("guarded", guarded, (address) => noteFlip(scope, address)),
    },
    {
      name: "postrouting_edge",
      hook: "type filter hook postrouting priority srcnat + 12",
      rules: [
        ...each("segments", addresses, (address) => lowerSegments(scope, address, leaving(address))),
        // A part of the edge may still bring packets of the target's connections.
        ...each("resets", guarded, (address) => `${leaving(address)} ${isReset} drop`),
        ...each("muted", addresses, (address) =>
          address.muted ? `${leaving(address)} oifname != "lo" meta l4proto tcp drop` : [],
        ),
        ...quietSpares(scope),
      ],
    },
  ];
}

/** The link that replies begin or cease to use when the kernel notices the flip. Undefined if it awaits no flip. */
export function awaitedFlip({ guarded, returning, egress }: AgentAddress): LinkId | undefined {
  return (guarded && egress.kind === "armed") || (returning && egress.kind === "channel") ? egress.link : undefined;
}

/** The link of a source that waits for its provider to move the packets. */
export function oldPathLink({ guarded, egress }: AgentAddress): LinkId | undefined {
  return guarded && egress.kind === "armed" ? egress.link : undefined;
}

export function oldPathCounters({ addresses }: AgentState): string[] {
  return addresses.flatMap((address) => oldPathLink(address) ?? []).map(oldPathCounter);
}

/** Packets from the channel count too. They have reached the target, which ends the wait anyway. */
function countOldPath({ words, state }: RuleScope, address: AgentAddress, arriving: string): string[] {
  const link = oldPathLink(address);
  if (link === undefined) return [];
  const ofClient = `${words.saddr} != ${state.probeSource} iifname != "lo" meta l4proto { tcp, udp }`;
  return [`${arriving} ${ofClient} counter name ${oldPathCounter(link)}`];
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
  const note = `add ${scope.set(setName.ofLink("flipped", link))} { meta nfproto }`;
  return [`${newWay} ${daddr} ${address.private} ct state established ${note}`];
}

/** Owner, egress: replies the new way from then on, long before the provider confirms the flip. */
export function afterFlip(scope: RuleScope, address: AgentAddress): string[] {
  const link = awaitedFlip(address);
  if (link === undefined) return [];
  const newWay = address.returning ? "accept" : scope.setMark(packetMark(scope.host.marks, "egress", link));
  return [`meta nfproto ${scope.set(setName.ofLink("flipped", link))} ${newWay}`];
}

/** Only the answer to a packet of an unknown connection is a reset without ACK. */
function quietSpares({ words: { saddr, daddr }, state, outsideFabric }: RuleScope): string[] {
  const spares = [...(state.spares ?? []), ...state.addresses.flatMap((entry) => (entry.quiet ? entry.private : []))];
  if (spares.length === 0) return [];
  return [`tcp flags & (rst | ack) == rst ${saddr} { ${spares.join(", ")} } ${outsideFabric(daddr)} drop`];
}

/** The kernel never raises the size. */
function lowerSegments({ family }: RuleScope, { packetSize }: AgentAddress, match: string): string[] {
  if (packetSize === undefined) return [];
  return [`tcp flags & syn == syn ${match} tcp option maxseg size set ${packetSize - tcpPacketHeaderBytes(family)}`];
}
