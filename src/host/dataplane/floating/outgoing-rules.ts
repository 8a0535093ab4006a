/**
 * The rules for flows that a host begins from a floating address that has left it. baton lets programs bind that address, so such
 * a flow must work, or fail at once.
 *
 * Its local port is often one that the configuration leaves out. The answer to a TCP handshake then arrives at a holder without
 * a socket for it. Both hosts note that connection in the set `outgoing`, and follow it like one of a kept port.
 */
import { opensConnection, when } from "../nft/matches.ts";
import { oneOf } from "../nft/one-of.ts";
import { leftOut } from "./ports.ts";
import { hops } from "./reports.ts";
import { carries, type FeatureRules, flowKey, mark, type RuledPeer, type Scope } from "./scope.ts";

const answersHandshake = "tcp flags & (syn | ack) == (syn | ack)";
const hasBoundSocket = "socket wildcard 0";
const isFromSocket = "meta skuid >= 0";

export function outgoingRules(scope: Scope): FeatureRules {
  const { words, layout, addresses, peers, sets } = scope;
  const { saddr, daddr } = words;
  const { outgoing } = sets;
  if (!layout.isFollowing || leftOut(addresses, daddr, "dport").length === 0) return {};
  const segments = leftOut(addresses, daddr, "dport", ["tcp"]);
  const ifLeftOut = (chain: string): string[] => segments.map((match) => `${match} jump ${chain}`);
  const renew = `${outgoing.has} ${outgoing.note} return`;
  const atHolder = [
    renew,
    ...when(layout.isTracking, "ct state established return"),
    `${answersHandshake} ${hasBoundSocket} return`,
    ...peers.map((peer) => `${answersHandshake} ${daddr} ${peer.shared} ${peer.sets.idle.lacks} ${outgoing.note}`),
  ];
  // The program gets an error for each datagram. Without baton it gets one too, but only in IPv4.
  const datagrams = when(words.family === 4, ...leftOut(addresses, saddr, "sport", ["udp"]));
  return {
    arriving: ifLeftOut("outgoing_of_peer"),
    asked: () => ifLeftOut("outgoing_of_host"),
    unowned: [outgoing.forget],
    sent: datagrams.flatMap((match) => peers.map((peer) => `${match} ${isFromSocket} ${hasLeftFor(scope, peer)} drop`)),
    chains: [
      { name: "outgoing_of_peer", rules: atHolder },
      { name: "outgoing_of_host", rules: [renew, `${answersHandshake} ${hasBoundSocket} ${outgoing.note}`] },
    ],
  };
}

function hasLeftFor({ words: { saddr }, sets }: Scope, peer: RuledPeer): string {
  return `${sets.away.by(saddr).has} ${peer.sets.holding.by(saddr).has}`;
}

/**
 * A holder hands nothing to an idle peer, so that peer refuses its own handshakes. In IPv4 the kernel does that, because an idle
 * host has no source route.
 */
export function idleOutgoingRules(scope: Scope): FeatureRules {
  const { words, layout, addresses, peers, sets } = scope;
  const { saddr, daddr, ttl } = words;
  const idle = addresses.map(({ address }) => address).filter((address) => !layout.served.includes(address));
  if (words.family === 4 || idle.length === 0) return {};
  const isRefusal = `tcp flags & rst == rst ${sets.refused.has}`;
  const opens = `${saddr} ${oneOf(idle)} ${opensConnection} ${isFromSocket} ${ttl} < ${hops.probeReturned} fib saddr type != local`;
  const refuse = `${sets.refused.by(flowKey(words, "outbound")).note} reject with tcp reset`;
  const rules = [
    `${carries(words, "tcp")} tcp flags & (syn | rst) == 0 accept`,
    // Only a running agent reports the host as idle.
    ...peers.map((peer) => `${opens} ${peer.sets.asking.by(saddr).has} ${refuse}`),
    // Without the mark, the reset would go to the holder.
    `${daddr} ${oneOf(idle)} ${isRefusal} ${mark(scope)}`,
  ];
  return {
    input: [`iif lo ${isRefusal} accept`],
    chains: [{ name: "refuse_outgoing", hook: "type route hook output priority mangle + 1", rules }],
  };
}
