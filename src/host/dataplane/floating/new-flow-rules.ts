/**
 * The rules for flows that may be new.
 *
 * A holder can't tell a new UDP flow from an old one of a peer, so it asks. It also asks about the clients of an address with
 * affinity, and it offers a draining peer the flows for which it has no listener. It does so only while such packets come back.
 */

import { opensConnection, when } from "../nft/matches.ts";
import { oneOf } from "../nft/one-of.ts";
import { endChecks } from "./delivery-rules.ts";
import { answerTimer, isSilent } from "./liveness-rules.ts";
import { hops } from "./reports.ts";
import {
  chainOf,
  copyTo,
  type FeatureRules,
  fromPeer,
  hasSocket,
  isTranslated,
  type RuledPeer,
  refuse,
  type Scope,
  stickyAddresses,
  unmark,
} from "./scope.ts";
import { clientsSet } from "./sets.ts";

const isUdp = "meta l4proto udp";

export function newFlowRules(scope: Scope): FeatureRules {
  const { words, layout, peers, sets: host } = scope;
  const { saddr, daddr, ttl } = words;
  const { isFollowing } = layout;
  const sticky = stickyAddresses(scope);
  const hasAffinity = sticky.length > 0;
  const beginning = [opensConnection, isUdp];
  return {
    unclaimed: [
      // A container has answered while baton's rules were missing. The flow must not change its server again.
      ...when(
        layout.isTracking && !layout.hasRested,
        `${isUdp} ${isTranslated} ct state established ${host.away.lacks} accept`,
      ),
      // With SYN cookies the handshake leaves no socket, so this host would ask about its last packet.
      ...when(isFollowing, ...peers.map((peer) => `${opensConnection} ${isSilent(peer)} ${host.opened.note}`)),
      ...when(hasAffinity, `${daddr} ${oneOf(sticky)} ${opensConnection} goto screen`),
    ],
    search: [`${host.opened.has} ${host.away.lacks} accept`],
    ask: (peer) => {
      const { no_udp: noUdp, serving, kept } = peer.sets;
      const isUnknown = `${isUdp} ${kept.lacks}`;
      return [
        `${isUnknown} ${noUdp.has} ${serving.lacks} ${hasAffinity ? `${daddr} != ${oneOf(sticky)} ` : ""}return`,
        `${isUnknown} ${host.undelivered.has} ${host.delivering.lacks} return`,
        ...skipUnreachable(peer, `${isUnknown} `),
        ...when(hasAffinity, ...skipUnreachable(peer, `${opensConnection} `), skipRepeated(peer)),
      ];
    },
    asked: ({ sets }) => [
      // A peer that has lost its rules routes packets back. They then look like offers, or like declined ones.
      `${ttl} ${hops.offered} ${host.away.lacks} ${sets.checked.has} drop`,
      `${ttl} ${hops.offered} goto take`,
      ...when(
        hasAffinity,
        ...beginning.map((match) => `${ttl} >= ${hops.checked} ${match} ${daddr} . ${saddr} @${clientsSet} goto take`),
      ),
    ],
    // A returned datagram may arrive on another device, which the host's firewall or NAT treats differently.
    unowned: when(isFollowing, `${isUdp} ${host.undelivered.lacks} ${host.delivering.note} ${host.undelivered.add}`),
    fromPeer: (peer) => [
      `${ttl} ${hops.declined} ${peer.sets.kept.has} drop`,
      `${ttl} ${hops.declined} ${endChecks(peer)} accept`,
    ],
    probeReturned: ({ sets }) => [sets.port_silent.forget],
    input: when(
      isFollowing,
      // The chain `keep_flow` has found the socket.
      ...when(!hasAffinity, `${ttl} ${hops.askedByHolder} ${isUdp} ${host.away.has} accept`),
      ...beginning.map((match) => `${match} goto find_listener`),
    ),
    chains: [
      { name: "take", rules: [`${opensConnection} ${host.taken.note}`, "accept"] },
      ...peers.map((peer) => ({ name: chainOf("probe_port", peer), rules: probePort(scope, peer) })),
      ...when(
        isFollowing,
        { name: "find_listener", rules: findListener(scope) },
        ...peers.map((peer) => ({ name: chainOf("offer_to", peer), rules: offer(scope, peer) })),
      ),
    ],
  };
}

/** Returns from the chain if the peer is silent, or if packets for this port don't come back from it. */
function skipUnreachable(peer: RuledPeer, match: string): string[] {
  const { port_probed: probed, port_silent: silent, port_awaited: awaited } = peer.sets;
  return [
    `${match}${isSilent(peer)} return`,
    `${match}${probed.lacks} ${probed.add} jump ${chainOf("probe_port", peer)}`,
    `${match}${silent.has} ${awaited.lacks} return`,
  ];
}

/** Returns from the chain if the peer has neither confirmed nor returned the client's first SYN. */
const skipRepeated = ({ sets }: RuledPeer): string => `${opensConnection} ${sets.check_1.has} return`;

function probePort(scope: Scope, peer: RuledPeer): string[] {
  const { port_silent: silent, port_awaited: awaited } = peer.sets;
  return [`${silent.lacks} ${answerTimer(awaited, peer).note}`, silent.note, copyTo(scope, peer, hops.probe)];
}

/** By now the host's NAT has taken the packets of its containers elsewhere. */
function findListener(scope: Scope): string[] {
  const { words, layout, peers, sets } = scope;
  const { daddr, ttl } = words;
  const offers = (some: readonly RuledPeer[], match = ""): string[] =>
    some.map((peer) => `${match}${daddr} ${peer.shared} jump ${chainOf("offer_to", peer)}`);
  const hasDeclined = (peer: RuledPeer): string => `${ttl} ${hops.declined} ${fromPeer(peer)}`;
  return [
    `${hasSocket} accept`,
    // A track script must notice that this host's server is down.
    "iif lo accept",
    ...when(layout.isTracking, `${isTranslated} accept`),
    ...peers.map((peer) => `${ttl} >= ${hops.offered} ${fromPeer(peer)} ${refuse(peer)}`),
    `${sets.away.has} goto screen_stray`,
    "jump screen_offer",
    // A returned datagram without a listener may have missed a NAT rule for its device. Without NAT it has fared as any other.
    `${isUdp} ${ttl} ${hops.returned} ${layout.isTracking ? `${ttl} set 64` : sets.undelivered.forget}`,
    // Each peer gets the offer only if neither it nor a later one has declined it.
    ...peers.flatMap((peer, position) => [
      ...offers(peers.slice(position + 1), `${hasDeclined(peer)} `),
      `${hasDeclined(peer)} accept`,
    ]),
    ...offers(peers),
    `${unmark(scope)} accept`,
  ];
}

function offer(scope: Scope, peer: RuledPeer): string[] {
  const { survived, confirms, checked, check_1: first } = peer.sets;
  return [
    `${survived.lacks} return`,
    `${confirms.lacks} return`,
    `${isSilent(peer)} return`,
    skipRepeated(peer),
    `${scope.words.ttl} ${hops.offered - 1} jump routed_back`,
    `${opensConnection} ${first.add}`,
    `${checked.note} ${copyTo(scope, peer, hops.offered)} drop`,
  ];
}
