/**
 * Keeps copies for a peer away from the router. While a host's IPv6 addresses move to another device, its default route stays and
 * leads to the peer. The router would answer a client's packet from there with a redirect, which can cut that client off.
 */
import { hasMark, keptMark } from "../nft/mark.ts";
import { oneOf } from "../nft/one-of.ts";
import { hops } from "./reports.ts";
import type { FeatureRules, Scope } from "./scope.ts";

export function nextHopRules({ words, layout, peers, addresses, floating }: Scope): FeatureRules {
  const { marks, isFollowing } = layout;
  if (words.family === 4 || !isFollowing) return {};
  const isCopy = `${words.ttl} >= ${hops.probeReturned} ${words.daddr} ${floating} ${hasMark(marks, keptMark(marks))}`;
  const expected = oneOf([...peers, ...addresses].map(({ address }) => address));
  const devices = new Set(peers.flatMap(({ tunnel, device }) => (tunnel === undefined ? device : [])));
  return { leaving: [...devices].map((device) => `${isCopy} oifname "${device}" rt ip6 nexthop != ${expected} drop`) };
}
