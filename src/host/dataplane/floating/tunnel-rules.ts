/**
 * The rules for peers behind tunnels: smaller TCP segments, and replies through the tunnel.
 *
 * A router that checks source addresses takes packets from a floating address only from the host to which it routes that
 * address. So a reply goes to the holder that has handed on the flow's last packet. Without such a packet, a host that does
 * not hold the address replies through one that does. So does a holder whose source tests are lost while those of
 * another holder arrive.
 */
import { detourMark, hasMark, relayedReplyMark, setMark } from "../nft/mark.ts";
import { when } from "../nft/matches.ts";
import { oneOf } from "../nft/one-of.ts";
import { reportPort } from "../nft/peer-protocol.ts";
import type { Chain } from "../nft/table-update.ts";
import { tcpPacketHeaderBytes } from "../packets/packet.ts";
import { isDead } from "./liveness-rules.ts";
import { hops } from "./reports.ts";
import { dupTo, type FeatureRules, flowKey, fromPeer, type RuledPeer, type Scope } from "./scope.ts";

/** Stands for the address of a tunnel's receiving end. No host has an address of this prefix (RFC 6666). */
const otherEnd = "100::1";
const directCopiesPerSecond = 1_000;

const tunnelled = ({ peers }: Scope): RuledPeer[] => peers.filter(({ tunnel }) => tunnel !== undefined);
const devicesOf = (peers: readonly RuledPeer[]): string => oneOf(peers.map(({ device }) => `"${device}"`));
const cameVia = ({ index }: RuledPeer): string => `came_via_${index}`;

/** The peers through which this host replies. */
function detourPeers(scope: Scope): RuledPeer[] {
  return tunnelled(scope).filter(({ returnPath }) => returnPath === "channel");
}

export function tunnelRules(scope: Scope): FeatureRules {
  const { words, layout, floating } = scope;
  const { saddr, daddr } = words;
  const peers = tunnelled(scope);
  const detours = detourPeers(scope);
  if (peers.length === 0) return {};
  const relayed = relayedReplyMark(layout.marks);
  const foreign = [`${saddr} ${floating} goto relay`, `iifname ${devicesOf(peers)} drop`];
  const relay = [
    ...peers.flatMap((peer) => sourceTestsOf(scope, peer)),
    `iifname != ${devicesOf(peers)} accept`,
    `fib daddr type != local ${setMark(layout.marks, relayed)} dup to ${daddr} drop`,
    "accept",
  ];
  return {
    foreign,
    arriving: smallerSegments(scope, daddr),
    leaving: [
      ...smallerSegments(scope, saddr),
      ...(layout.isTracking ? detours.flatMap((peer) => translatedReply(scope, peer)) : []),
      // The tunnel's own packet inherits the mark, which would lead it into the tunnel again.
      `oifname ${devicesOf(peers)} ${setMark(layout.marks, 0)}`,
    ],
    chains: [{ name: "relay", rules: relay }, ...when(detours.length > 0, ...detour(scope))],
  };
}

/** Returns the peer's source tests through the tunnel, and takes those that it returns. */
function sourceTestsOf({ words: { saddr, daddr } }: Scope, peer: RuledPeer): string[] {
  const test = `tcp dport ${reportPort} tcp sequence ${peer.tunnel?.id}`;
  return [
    `${daddr} ${peer.local} ${test} ${peer.sets.routed.by(saddr).note} ${dupTo(peer)} drop`,
    `${daddr} ${peer.address} ${fromPeer(peer)} ${test} ${peer.sets.heard.by(saddr).note} drop`,
  ];
}

/**
 * The kernel's IPv6 tunnels of the kinds gre and ipip refuse a packet whose source is their other end. A returned report is
 * such a packet, and so are those of the peer's own clients. Within the tunnel they have another source.
 */
export function disguise(scope: Scope): Chain[] {
  const peers = tunnelled(scope).filter(({ tunnel }) => tunnel?.kind === "gre" || tunnel?.kind === "ipip");
  if (scope.words.family === 4 || peers.length === 0) return [];
  const replace = (from: string, to: string): string => `ip6 saddr ${from} ip6 saddr set ${to}`;
  return [
    {
      name: "disguise",
      hook: "type filter hook postrouting priority srcnat + 40",
      rules: peers.map(({ device, address }) => `oifname "${device}" ${replace(address, otherEnd)}`),
    },
    {
      name: "undisguise",
      hook: "type filter hook prerouting priority raw",
      rules: peers.map(({ device, local }) => `iifname "${device}" ${replace(otherEnd, local)}`),
    },
  ];
}

/** Both ends of a connection agree on segments that fit into the tunnels, before any move. */
function smallerSegments(scope: Scope, floatingEnd: string): string[] {
  const peers = tunnelled(scope);
  const roomBytes = Math.min(...peers.map(({ tunnel }) => tunnel?.roomBytes ?? Number.POSITIVE_INFINITY));
  const size = roomBytes - tcpPacketHeaderBytes(scope.words.family);
  const addresses = oneOf([...new Set(peers.flatMap(({ addresses }) => addresses))]);
  return [`tcp flags & syn == syn ${floatingEnd} ${addresses} tcp option maxseg size set ${size}`];
}

/** Keeps each flow in the set of the holder that has handed on its last packet, or in none. */
export function viaRules(scope: Scope): FeatureRules {
  const { words, sets } = scope;
  const peers = detourPeers(scope);
  if (peers.length === 0) return {};
  const forget = (peer: RuledPeer): string => peer.sets.via.forget;
  const note = (peer: RuledPeer): string[] => [
    ...peers.filter((other) => other !== peer).map(forget),
    // The peer's agent may not have reported its new role yet.
    peer.sets.released.forget,
    sets.detoured.note,
    peer.sets.via.note,
  ];
  return {
    arriving: [`${sets.detoured.has} jump came_directly`],
    asked: (peer) =>
      when(peers.includes(peer), `${words.ttl} >= ${hops.offered} meta l4proto { tcp, udp } jump ${cameVia(peer)}`),
    chains: [
      { name: "came_directly", rules: [`${sets.away.has} jump locate`, ...peers.map(forget)] },
      ...peers.map((peer) => ({ name: cameVia(peer), rules: note(peer) })),
    ],
  };
}

/** A mark selects the routing table of the peer's tunnel. */
function detour(scope: Scope): Chain[] {
  const { words, layout, floating } = scope;
  const { saddr } = words;
  const { marks } = layout;
  const peers = detourPeers(scope);
  const through = (peer: RuledPeer): string => `through_${peer.index}`;
  const mayHold = (peer: RuledPeer): string => `${peer.sets.released.by(saddr).lacks} jump ${through(peer)}`;
  const neighbours = scope.peers.filter(({ tunnel }) => tunnel === undefined);
  const holds = `${scope.sets.away.by(saddr).lacks} fib saddr type local`;
  const limit = `limit rate ${directCopiesPerSecond}/second burst ${directCopiesPerSecond} packets`;
  const copyDirectly = `${limit} ${setMark(marks, relayedReplyMark(marks))} dup to ${words.daddr}`;
  const choose = [
    ...peers.map(
      (peer) =>
        `${scope.sets.detoured.by(saddr).has} ${peer.sets.via.by(flowKey(words, "outbound")).has} ${mayHold(peer)}`,
    ),
    ...peers.map(
      (peer) =>
        `${peer.sets.routed.by(saddr).has} ${peer.sets.heard.by(saddr).lacks} ${peer.sets.asking.by(saddr).has} ${mayHold(peer)}`,
    ),
    `${holds} return`,
    // The router takes the address from this host's segment.
    ...neighbours.map((peer) => `${peer.sets.holding.by(saddr).has} return`),
    ...peers.map((peer) => `${peer.sets.holding.by(saddr).has} jump ${through(peer)}`),
    ...peers.map((peer) => `${saddr} ${peer.shared} ${mayHold(peer)}`),
  ];
  const undecided = `${saddr} ${floating} ${hasMark(marks, 0)} oif != lo`;
  const translated = {
    name: "translated",
    hook: "type filter hook postrouting priority srcnat + 10",
    rules: [`${undecided} ct status dnat,snat goto reply`],
  };
  return [
    { name: "output", hook: "type route hook output priority mangle", rules: [`${undecided} goto reply`] },
    { name: "reply", rules: choose },
    ...peers.map((peer) => ({
      name: through(peer),
      rules: [
        `${isDead(saddr, peer)} return`,
        `${peer.sets.heard.by(saddr).has} ${peer.sets.routed.by(saddr).lacks} return`,
        // Without an agent, or if a firewall drops source tests, only the client's answer to a copy shows that the route has returned.
        `${peer.sets.routed.by(saddr).lacks} ${holds} meta l4proto tcp ${copyDirectly}`,
        `${setMark(marks, detourMark(marks, peer.index))} accept`,
      ],
    })),
    ...(layout.isTracking ? [translated] : []),
  ];
}

/**
 * The host's NAT gives a reply the floating address only after routing, so a copy takes the tunnel. A packet of a local
 * socket is not dropped, because its sender would get an error.
 */
function translatedReply({ layout: { marks } }: Scope, peer: RuledPeer): string[] {
  const isMisrouted = `${hasMark(marks, detourMark(marks, peer.index))} oifname != "${peer.device}"`;
  return [`${isMisrouted} ${dupTo(peer)}`, `${isMisrouted} iif != 0 drop`];
}
