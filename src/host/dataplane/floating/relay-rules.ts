/** The rules by which a holder sends the replies of a peer on its segment that has no route of its own to the clients. */
import { hasMark, keptMark, relayedReplyMark, setMark } from "../nft/mark.ts";
import { dupTo, type FeatureRules, fromPeer, type Scope } from "./scope.ts";

export function relayRules({ words: { saddr }, layout, peers, floating, sets }: Scope): FeatureRules {
  const { marks, isFollowing } = layout;
  const relayed = relayedReplyMark(marks);
  const sent = [`${hasMark(marks, relayed)} accept`];
  const neighbours = peers.filter(({ tunnel }) => tunnel === undefined);
  if (!isFollowing || neighbours.length === 0) return neighbours.length < peers.length ? { sent } : {};
  const unrouted = (relayed | keptMark(marks)) >>> 0;
  const isForClient = `${sets.away.by(saddr).lacks} fib daddr type != { local, broadcast, multicast }`;
  return {
    sent,
    foreign: neighbours.map(
      (peer) =>
        `${saddr} ${peer.shared} ${fromPeer(peer)} ${isForClient} ${setMark(marks, unrouted)} ${dupTo(peer)} drop`,
    ),
    chains: [
      // `dup` ignores routing rules for the source. The new mark makes the kernel route the copy like a reply of its own.
      {
        name: "reroute",
        hook: "type route hook output priority mangle - 1",
        rules: [`${hasMark(marks, unrouted)} ${saddr} ${floating} ${setMark(marks, relayed)}`],
      },
    ],
  };
}
