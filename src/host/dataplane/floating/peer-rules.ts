/**
 * The rules by which a host finds the owner of a packet that it does not know.
 *
 * The host that got the packet asks its peers one after the other. A peer keeps the packet or returns it. Only a holder that
 * is asked by a host without the address goes on to ask others. So no packet circles, whatever the hosts' configurations are.
 */
import { isIcmpError } from "../nft/icmp-errors.ts";
import { when, withinConnection } from "../nft/matches.ts";
import { reportPort } from "../nft/peer-protocol.ts";
import type { Chain } from "../nft/table-update.ts";
import { handedCounter } from "./layout.ts";
import { skipDead } from "./liveness-rules.ts";
import { hops, roleNumbers } from "./reports.ts";
import {
  carries,
  chainOf,
  copyTo,
  datagramKey,
  fromPeer,
  hasSocket,
  isKnownFlow,
  isTranslated,
  type Places,
  type RuledPeer,
  refuse,
  restoreMark,
  type Scope,
} from "./scope.ts";
import { udpSet } from "./sets.ts";
import { dropForeignError } from "./stateful-rules.ts";

/** Matches a report. The source address does not count, because a peer may have several addresses on the segment. */
export const isReport: string = `tcp dport ${reportPort} tcp sequence <= ${roleNumbers.idle}`;
const askedByHolder = `${hops.offered}-${hops.askedByHolder}`;
/**
 * A peer that has lost its rules may route a packet back, which lowers its code by one. Handed on again, it would circle.
 * Samples are not listed, because a client's packet has that time to live after a probe was copied from it.
 */
const routedBack = [hops.delivered, hops.probe, hops.declined, hops.returned, hops.askedByOther, hops.offered]
  .map((code) => code - 1)
  .join(", ");
/** A client's packet can have the time to live of one of the codes (PROTOCOL.md). Such packets are dropped above this rate. */
export const doubtfulPacketsPerSecond = 5_000;

/** The chains `from_peers` and `search`, and those of each peer. */
export function peerChains(scope: Scope, places: Places): Chain[] {
  const { words, layout, peers, sets } = scope;
  // A host that is no peer in this configuration must not count as a client that still sends here.
  const strangersReport = `${words.ttl} ${hops.askedByHolder} ${isReport} drop`;
  const owners = peers.map((peer) => `${peer.sets.owned.has} jump ${chainOf("ask", peer)}`);
  // A UDP flow ends with its socket.
  const keepFlow = [
    `${hasSocket} accept`,
    ...when(layout.isTracking, `${isTranslated} accept`),
    `delete @${udpSet} { ${datagramKey(words)} }`,
  ];
  return [
    {
      name: "from_peers",
      rules: [...peers.map((peer) => `${fromPeer(peer)} jump ${chainOf("from", peer)}`), strangersReport],
    },
    { name: "routed_back", rules: againstLoops(scope) },
    { name: "keep_flow", rules: keepFlow },
    {
      name: "search",
      rules: [
        ...places.at("search"),
        `${sets.away.has} ${sets.strays.note}`,
        ...when(layout.hasOwnerSets, ...owners),
        ...search(scope, peers),
      ],
    },
    ...peers.flatMap((peer) => [...asking(scope, places, peer), ...answering(scope, places, peer)]),
  ];
}

/**
 * A peer with a new link-layer address looks like a client until the agent has noticed. Its answers would circle between the
 * hosts meanwhile. A client's packet can have the same time to live, so a limit ends each loop.
 */
function againstLoops({ words: { ttl }, peers, sets }: Scope): string[] {
  const answers = [hops.probeReturned, hops.delivered, hops.declined, hops.returned, hops.askedByOther].join(", ");
  const limit = `limit rate over ${doubtfulPacketsPerSecond}/second burst 200 packets drop`;
  return [
    ...peers.flatMap((peer) => [`${fromPeer(peer)} ${ttl} { ${routedBack} } drop`, `${fromPeer(peer)} return`]),
    ...when(
      peers.some(({ tunnel }) => tunnel === undefined),
      `${ttl} { ${answers} } ${limit}`,
      `${ttl} ${askedByHolder} ${sets.away.has} ${limit}`,
    ),
  ];
}

/** Returns the packets within a TCP connection that a peer has asked about, and accepts those that all peers have returned. */
export function answerUnknown({ words: { ttl }, peers, sets }: Scope): string[] {
  return peers.flatMap((peer) => [
    `${ttl} ${hops.returned} ${fromPeer(peer)} accept`,
    `${ttl} ${askedByHolder} ${fromPeer(peer)} ${refuse(peer)}`,
    `${ttl} ${hops.askedByOther} ${fromPeer(peer)} ${sets.away.has} ${refuse(peer)}`,
  ]);
}

/** Asks these peers in their order. If none of them can be asked, the packet stays at a holder. */
function search(scope: Scope, peers: readonly RuledPeer[], staying: readonly string[] = []): string[] {
  return [
    ...peers.map((peer) => `${scope.words.daddr} ${peer.shared} jump ${chainOf("ask", peer)}`),
    `${scope.sets.away.has} drop`,
    ...staying,
    `${restoreMark(scope)}accept`,
  ];
}

function asking(scope: Scope, places: Places, peer: RuledPeer): Chain[] {
  const { words, layout, peers, sets } = scope;
  const { idle, owned } = peer.sets;
  const count = `counter name ${handedCounter(peer.address)}`;
  const ask = [
    `${idle.has} ${sets.away.lacks} return`,
    // A resting peer that has the address too would serve any packet, also one of this host's flows.
    `${peer.sets.rests.has} ${sets.away.lacks} return`,
    ...skipDead(scope, peer),
    `${words.ttl} >= ${hops.probeReturned} jump routed_back`,
    `${sets.away.has} ${count} ${copyTo(scope, peer, hops.askedByOther)} drop`,
    ...places.of(peer, "ask"),
    `goto ${chainOf("hand_to", peer)}`,
  ];
  const returned = [
    ...places.of(peer, "returned"),
    ...when(layout.hasOwnerSets, `${owned.has} ${owned.forget} goto search`),
    // A probe may have changed the time to live.
    ...search(scope, peers.slice(peers.indexOf(peer) + 1), [
      `${words.ttl} set ${hops.returned}`,
      ...places.at("unowned"),
    ]),
  ];
  return [
    { name: chainOf("ask", peer), rules: ask },
    { name: chainOf("hand_to", peer), rules: [`${count} ${copyTo(scope, peer, hops.askedByHolder)} drop`] },
    { name: chainOf("returned_by", peer), rules: returned },
    { name: chainOf("probe_returned_by", peer), rules: [...places.of(peer, "probeReturned"), "drop"] },
  ];
}

function answering(scope: Scope, places: Places, peer: RuledPeer): Chain[] {
  const { words, sets } = scope;
  const { family, ttl } = words;
  const from = [
    // This rule comes first, because it matches nearly all packets of a drain.
    `${ttl} ${askedByHolder} th dport != ${reportPort} ${sets.away.has} goto ${chainOf("asked_by", peer)}`,
    "jump locate",
    `${ttl} ${hops.askedByHolder} ${isReport} jump ${chainOf("report_of", peer)}`,
    `${ttl} ${hops.askedByHolder} ${isReport} ${refuse(peer)}`,
    `${ttl} ${hops.askedByOther} ${sets.away.lacks} goto outside`,
    `${ttl} ${hops.askedByOther} goto ${chainOf("asked_by", peer)}`,
    `${ttl} ${askedByHolder} goto ${chainOf("asked_by", peer)}`,
    `${ttl} ${hops.returned} goto ${chainOf("returned_by", peer)}`,
    `${ttl} ${hops.probeReturned} goto ${chainOf("probe_returned_by", peer)}`,
    ...places.of(peer, "fromPeer"),
  ];
  const asked = [
    // Without its source route, this host could not reply. A running agent adds that route at once.
    ...when(family === 4, `${peer.sets.asking.lacks} fib daddr type != local ${refuse(peer)}`),
    ...places.of(peer, "asked"),
    `${carries(words, "tcp")} ${withinConnection} accept`,
    `${isKnownFlow(words)} jump keep_flow`,
    ...when(scope.layout.isTracking, `${isIcmpError(family)} ${dropForeignError}`),
    `${isIcmpError(family)} accept`,
    refuse(peer),
  ];
  const giveBack = [
    `${ttl} ${hops.offered} ${copyTo(scope, peer, hops.declined)} drop`,
    `${copyTo(scope, peer, hops.returned)} drop`,
  ];
  return [
    { name: chainOf("from", peer), rules: from },
    { name: chainOf("asked_by", peer), rules: asked },
    { name: chainOf("report_of", peer), rules: places.of(peer, "report") },
    { name: chainOf("return_to", peer), rules: giveBack },
  ];
}
