/**
 * The rules by which a holder notices that a flow's packets don't reach the peer's server, whatever drops them.
 *
 * The holder asks the peer to confirm a packet now and then. The peer sends a copy back when the packet has passed its routing
 * and its firewall. After three checks without a confirmation the holder lets go: it treats the flow as if it had no peer.
 * A peer that does not confirm, because its agent is older, does not run or has not seen the move yet, gets probes instead.
 */

import { isFin, when } from "../nft/matches.ts";
import type { Chain } from "../nft/table-update.ts";
import { handedCounter } from "./layout.ts";
import { isSteady, noteLoss, ownSources } from "./liveness-rules.ts";
import { hops } from "./reports.ts";
import {
  chainOf,
  copyTo,
  type FeatureRules,
  fromPeer,
  isTranslated,
  type RuledPeer,
  type Scope,
  unmark,
} from "./scope.ts";

/** The most flows of one peer whose checks begin in a second. The limit does not apply while flows are being lost. */
const checksPerSecond = 2_000;
/** The pauses after the second and third check. Each is shorter than TCP's pause before the next retransmission. */
const pausesMs = { second: 300, third: 700 } as const;
/** After the usual priorities of firewalls, and before that of NAT. */
const afterFilters = "filter + 90";

export function deliveryRules(scope: Scope): FeatureRules {
  const { words, layout, peers, floating } = scope;
  const { saddr, daddr, ttl } = words;
  const confirmation = (peer: RuledPeer): string => `${ttl} ${hops.delivered} goto ${chainOf("confirmed_by", peer)}`;
  const confirmed = peers.map((peer) => ({
    name: chainOf("confirmed_by", peer),
    rules: [`meta l4proto udp ${peer.sets.kept.note}`, `${endChecks(peer)} ${peer.sets.confirmed.note}`, "drop"],
  }));
  const always = { fromPeer: (peer: RuledPeer) => [confirmation(peer)], chains: confirmed };
  if (!layout.isFollowing) return always;
  return {
    ...always,
    // The peer's NAT has changed the destination.
    foreign: peers.map((peer) => `${fromPeer(peer)} ${peer.sets.checked.has} ${confirmation(peer)}`),
    ask: (peer) => check(scope, peer),
    returned: (peer) => [`${endChecks(peer)} ${peer.sets.kept.forget}`],
    probeReturned: (peer) => [
      ...ifFailing(peer, peer.sets.probe_back.note),
      `${peer.sets.confirms.lacks} ${endChecks(peer)} ${peer.sets.confirmed.note}`,
      // The probe leaves before its datagram. If the peer does not know the flow, the datagram's return undoes this.
      `${peer.sets.confirms.lacks} meta l4proto udp ${peer.sets.kept.note}`,
    ],
    leaving: peers.flatMap((peer) =>
      ifFailing(peer, peer.sets.probe_left.note).map(
        (note) =>
          `${ttl} ${hops.probe} ${daddr} ${floating} ${saddr} != ${ownSources(scope, peer)} oifname "${peer.device}" ${note}`,
      ),
    ),
    chains: [
      ...confirmed,
      ...peers.map((peer) => ({ name: chainOf("count_check", peer), rules: countCheck(scope, peer) })),
      ...delivered(scope, "input"),
      ...when(layout.isTracking, ...delivered(scope, "forward")),
    ],
  };
}

export const endChecks = ({ sets }: RuledPeer): string =>
  `${sets.check_1.forget} ${sets.check_2.forget} ${sets.check_3.forget}`;

/** The test packets have shown that a firewall drops what this host hands on. */
const failsPathTest = ({ sets }: RuledPeer): string =>
  `${sets.any_port_sent.has} ${sets.any_port.lacks} ${sets.any_port_awaited.lacks}`;

/** The probes of other flows say nothing about where a flow's packets are lost. */
const ifFailing = (peer: RuledPeer, statement: string): string[] =>
  [peer.sets.check_3.has, failsPathTest(peer)].map((match) => `${match} ${statement}`);

function check(scope: Scope, peer: RuledPeer): string[] {
  const { sets } = peer;
  const hand = `goto ${chainOf("hand_to", peer)}`;
  const isDue = `${isSteady(peer)} ${sets.check_pause.lacks}`;
  const isBlocked = `${failsPathTest(peer)} ${sets.probe_back.lacks} ${isSteady(peer)}`;
  return [
    `${isBlocked} ${copyTo(scope, peer, hops.probe)} ${noteLoss(peer)}`,
    `${isBlocked} return`,
    `${sets.confirmed.has} ${hand}`,
    `${isFin} ${sets.confirms.lacks} ${hand}`,
    `${sets.check_1.lacks} ${sets.losing.lacks} limit rate over ${checksPerSecond}/second ${hand}`,
    `${sets.check_3.has} ${isDue} ${noteLoss(peer)}`,
    `${sets.check_3.has} ${isDue} return`,
    // TCP doubles its pause after each loss. So a packet goes twice over a lossy link if the last one was not confirmed.
    `${sets.lossy.has} ${sets.check_1.has} ${sets.answering.has} tcp flags & (syn | fin) == 0 ${copyTo(scope, peer, hops.askedByHolder)}`,
    `${sets.checked.note} ${sets.check_pause.lacks} jump ${chainOf("count_check", peer)}`,
    `${sets.confirms.has} ${sets.checked.has} counter name ${handedCounter(peer.address)} ${copyTo(scope, peer, hops.checked)} drop`,
    `${sets.confirms.lacks} ${copyTo(scope, peer, hops.probe)}`,
  ];
}

/** The last check counts only while no report is lost. The probe beside it shows where the packets are lost. */
function countCheck(scope: Scope, peer: RuledPeer): string[] {
  const { check_1: first, check_2: second, check_3: third, check_pause: pause } = peer.sets;
  return [
    `${second.has} ${isSteady(peer)} ${pause.lasting(pausesMs.third).add} ${third.add} ${copyTo(scope, peer, hops.probe)} return`,
    `${second.has} return`,
    `${first.has} ${pause.lasting(pausesMs.second).add} ${second.add} return`,
    `${pause.add} ${first.add}`,
  ];
}

/** Sees the peers' packets that have passed this host's firewall. */
function delivered(scope: Scope, hook: "input" | "forward"): Chain[] {
  const { words, layout, peers, floating, sets } = scope;
  const { ip, daddr, ttl } = words;
  // Forwarding has lowered the time to live, and `dup` does not lower it again.
  const lowered = hook === "forward" ? 1 : 0;
  const between = (low: number, high: number): string => `${ttl} ${low - lowered}-${high - lowered}`;
  // A server may demand the highest time to live (RFC 5082). The next host of a forwarded packet must not find a code there.
  const reset = `${ttl} set ${hook === "input" ? 255 : 64}`;
  const service = layout.isTracking
    ? sets.undelivered.by(`ct original ${ip} daddr . meta l4proto . ct original proto-dst`)
    : undefined;
  const isReturned = `${ttl} ${hops.returned - lowered} meta l4proto udp`;
  const rules = [
    `${isReturned} ${sets.undelivered.forget}`,
    ...(service === undefined ? [] : [`${isReturned} ${service.forget}`]),
    ...peers.flatMap((peer) => [
      `${between(hops.offered, hops.checked)} ${fromPeer(peer)} ${copyTo(scope, peer, hops.delivered - lowered)} ${unmark(scope)} ${reset} accept`,
      `${ttl} ${hops.askedByHolder - lowered} ${fromPeer(peer)} ${reset} accept`,
    ]),
  ];
  const name = `delivered_${hook}`;
  const entry = [
    `${ttl} < ${hops.returned - lowered} accept`,
    `${daddr} ${floating} goto ${name}`,
    ...when(layout.isTracking, `${isTranslated} goto ${name}`),
  ];
  return [
    { name: `after_${hook}`, hook: `type filter hook ${hook} priority ${afterFilters}`, rules: entry },
    { name, rules },
  ];
}
