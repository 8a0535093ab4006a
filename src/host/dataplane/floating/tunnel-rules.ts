/**
 * The rules for peers behind tunnels: smaller TCP segments, and replies through the tunnel.
 *
 * A router that checks source addresses takes packets from a floating address only from the host to which it routes that
 * address. So a reply goes to the holder that has handed on the flow's last packet. Without such a packet, a host that does
 * not hold the address replies through one that does. So does a holder whose source tests are lost while those of
 * another holder arrive.
 */
import { detourMark, relayedReplyMark } from "../nft/mark.ts";
import type { Chain } from "../nft/table-update.ts";
import { tcpPacketHeaderBytes } from "../packets/packet.ts";
import { detouredSet, viaSet } from "./layout.ts";
import { inSet, isDead, sourceTestsOf } from "./liveness-rules.ts";
import { hops } from "./reports.ts";
import { dupTo, flowKey, hasMark, isNoHolder, matchOf, type RuledPeer, type Scope, setMark } from "./scope.ts";

/** How long a host remembers the holder that has handed on a flow's last packet. */
const viaMs = 600_000;
/** Stands for the address of a tunnel's receiving end. No host has an address of this prefix (RFC 6666). */
const otherEnd = "100::1";

const tunnelled = ({ peers }: Scope): RuledPeer[] => peers.filter(({ tunnel }) => tunnel !== undefined);
const devicesOf = (peers: readonly RuledPeer[]): string => matchOf(peers.map(({ device }) => `"${device}"`));
const cameVia = ({ index }: RuledPeer): string => `came_via_${index}`;

/** The peers through which this host replies. */
function detourPeers(scope: Scope): RuledPeer[] {
  return tunnelled(scope).filter(({ returnPath }) => returnPath === "channel");
}

/** Rules for the chains that all hosts have. Without tunnels each list is empty. */
export interface TunnelRules {
  /** Packets that arrive for other addresses. */
  readonly foreign: readonly string[];
  /** Packets that arrive for a floating address, after those of peers were taken. */
  readonly arriving: readonly string[];
  asked(peer: RuledPeer): readonly string[];
  /** All packets that leave. */
  readonly leaving: readonly string[];
  /** Packets that leave from a floating address, after refusals were taken. */
  readonly sent: readonly string[];
  readonly chains: readonly Chain[];
}

export function tunnelRules(scope: Scope): TunnelRules {
  const { words, layout, floating } = scope;
  const { saddr, daddr, ttl } = words;
  const [peers, detours] = [tunnelled(scope), detourPeers(scope)];
  const asked = (peer: RuledPeer): string[] =>
    detours.includes(peer) ? [`${ttl} ${hops.askedByHolder} meta l4proto { tcp, udp } jump ${cameVia(peer)}`] : [];
  if (peers.length === 0) return { foreign: [], arriving: [], asked, leaving: [], sent: [], chains: [] };
  const relayed = relayedReplyMark(layout.marks);
  const foreign = [`${saddr} ${floating} goto relay`, `iifname ${devicesOf(peers)} drop`];
  const relay = [
    ...peers.flatMap((peer) => sourceTestsOf(words, peer)),
    `iifname != ${devicesOf(peers)} accept`,
    `${isNoHolder} ${setMark(layout.marks, relayed)} dup to ${daddr} drop`,
    "accept",
  ];
  const ifDetours = <T>(items: T[]): T[] => (detours.length > 0 ? items : []);
  return {
    foreign: [`${daddr} != ${floating} goto foreign`],
    arriving: [...smallerSegments(scope, daddr), ...ifDetours([`${daddr} @${detouredSet} jump came_directly`])],
    asked,
    leaving: [
      ...smallerSegments(scope, saddr),
      ...(layout.isTracking ? detours.flatMap((peer) => translatedReply(scope, peer)) : []),
      // The tunnel's own packet inherits the mark, which would lead it into the tunnel again.
      `oifname ${devicesOf(peers)} ${setMark(layout.marks, 0)}`,
    ],
    sent: [`${hasMark(layout.marks, relayed)} accept`],
    chains: [
      { name: "foreign", rules: foreign },
      { name: "relay", rules: relay },
      ...ifDetours([...lastWay(scope), ...detour(scope)]),
      ...disguise(scope),
    ],
  };
}

/**
 * The kernel's IPv6 tunnels of the kinds gre and ipip refuse a packet whose source is their other end. A returned report is
 * such a packet, and so are those of the peer's own clients. Within the tunnel they have another source.
 */
function disguise(scope: Scope): Chain[] {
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
  const addresses = matchOf([...new Set(peers.flatMap(({ addresses }) => addresses))]);
  return [`tcp flags & syn == syn ${floatingEnd} ${addresses} tcp option maxseg size set ${size}`];
}

/** Keeps each flow in the set of the holder that has handed on its last packet, or in none. */
function lastWay(scope: Scope): Chain[] {
  const { words } = scope;
  const peers = detourPeers(scope);
  const key = flowKey(words, "inbound");
  const forget = ({ address }: RuledPeer): string => `delete @${viaSet(address)} { ${key} }`;
  return [
    { name: "came_directly", rules: peers.map(forget) },
    ...peers.map((peer) => ({
      name: cameVia(peer),
      rules: [
        ...peers.filter((other) => other !== peer).map(forget),
        // The peer's agent may not have reported its new role yet.
        `delete ${inSet("released", peer)} { ${words.daddr} }`,
        `update @${detouredSet} { ${words.daddr} timeout ${viaMs}ms }`,
        `update @${viaSet(peer.address)} { ${key} timeout ${viaMs}ms }`,
      ],
    })),
  ];
}

/** A mark selects the routing table of the peer's tunnel. */
function detour(scope: Scope): Chain[] {
  const { words, layout, floating } = scope;
  const { saddr } = words;
  const { marks } = layout;
  const peers = detourPeers(scope);
  const through = (peer: RuledPeer): string => `through_${peer.index}`;
  const mayHold = (peer: RuledPeer): string => `${saddr} != ${inSet("released", peer)} jump ${through(peer)}`;
  const neighbours = scope.peers.filter(({ tunnel }) => tunnel === undefined);
  const choose = [
    ...peers.map(
      (peer) => `${saddr} @${detouredSet} ${flowKey(words, "outbound")} @${viaSet(peer.address)} ${mayHold(peer)}`,
    ),
    ...peers.map(
      (peer) =>
        `${saddr} ${inSet("routed", peer)} ${saddr} != ${inSet("heard", peer)} ${saddr} ${inSet("asking", peer)} ${mayHold(peer)}`,
    ),
    "fib saddr type local return",
    // The router takes the address from this host's segment.
    ...neighbours.map((peer) => `${saddr} ${inSet("holding", peer)} return`),
    ...peers.map((peer) => `${saddr} ${inSet("holding", peer)} jump ${through(peer)}`),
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
        `${saddr} ${inSet("heard", peer)} ${saddr} != ${inSet("routed", peer)} return`,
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
