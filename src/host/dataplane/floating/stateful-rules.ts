/**
 * The rules that keep packets of another host's connections away from this host's stateful firewall. It would drop them as
 * unknown, and might ban their senders.
 */
import { isTooBig, quotesProtocol } from "../nft/icmp-errors.ts";
import { when, withinConnection } from "../nft/matches.ts";
import { isSilent } from "./liveness-rules.ts";
import { carries, type FeatureRules, type Scope } from "./scope.ts";

/** Drops an ICMP error about a connection that tracking does not know. Use it only for an error that has also reached a peer. */
export const dropForeignError = "ct state invalid jump foreign_error";

export function statefulRules(scope: Scope): FeatureRules {
  const { words, layout, peers, sets } = scope;
  if (!layout.isTracking) return {};
  const { family } = words;
  // Tracking also knows no connection that the host exempts from it, or that IPVS serves. Such connections must still learn of a
  // smaller MTU.
  const foreignError = [
    `${quotesProtocol(family, "tcp")} ${isTooBig(family)} socket wildcard 0 return`,
    `${quotesProtocol(family, "udp")} ${isTooBig(family)} return`,
    ...when(layout.ipvs !== undefined, `${isTooBig(family)} return`),
    "drop",
  ];
  // A firewall may drop unknown segments before routing, so a holder asks first. A segment that comes back then meets that
  // firewall on the same device (SPEC Z14).
  const searchEarly = [
    // Tracking may not know the connections of IPVS.
    ...when(layout.ipvs !== undefined, `${carries(words, "tcp")} return`),
    `${sets.away.has} return`,
    ...peers.map(({ device }) => `iifname != "${device}" return`),
    "fib saddr . iif oif missing return",
    "fib saddr type local return",
    ...peers.map((peer) => `${isSilent(peer)} return`),
    ...peers.map((peer) => `${peer.sets.idle.lacks} goto search`),
  ];
  const asksEarly = layout.isFollowing && peers.every(({ tunnel }) => tunnel === undefined);
  return {
    arriving: when(asksEarly, `ct state invalid,new ${carries(words, "tcp")} ${withinConnection} jump search_early`),
    chains: [
      { name: "foreign_error", rules: foreignError },
      ...when(asksEarly, { name: "search_early", rules: searchEarly }),
    ],
  };
}
