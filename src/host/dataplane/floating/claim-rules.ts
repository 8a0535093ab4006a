/**
 * The rules that keep a UDP flow at one host. A flow may go to the holder while its old host pauses or lacks its rules. Then
 * both know it, and it could change its server again. So a holder claims its flows, and a draining peer forgets them.
 */

import { when } from "../nft/matches.ts";
import { hops } from "./reports.ts";
import { datagramKey, type FeatureRules, isKnownFlow, type Scope, sideCopy } from "./scope.ts";
import { udpSet } from "./sets.ts";

const claimsPerSecond = 2_000;

export function claimRules(scope: Scope): FeatureRules {
  const { words, layout, peers, sets: host } = scope;
  const claim = sideCopy(scope, hops.claimed);
  const claims = peers.map((peer) => {
    const { survived, released, extended, no_udp: noUdp, claimed } = peer.sets;
    const mayKnow = `${survived.has} ${released.has} ${extended.has} ${noUdp.lacks}`;
    const isDue = `${claimed.lacks} limit rate ${claimsPerSecond}/second burst ${claimsPerSecond} packets ${claimed.add}`;
    return `${isKnownFlow(words)} ${mayKnow} ${isDue} ${claim.sendTo(peer)}`;
  });
  return {
    arriving: when(layout.isFollowing, ...claims),
    leaving: when(layout.isFollowing, claim.setCode),
    fromPeer: () => [
      `${words.ttl} ${hops.claimed} ${host.away.has} delete @${udpSet} { ${datagramKey(words)} }`,
      `${words.ttl} ${hops.claimed} drop`,
    ],
  };
}
