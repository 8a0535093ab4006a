/** The rules by which a draining host without a route to the clients replies through the holder. */
import { formatMark, hasMark, keptMark, relayedReplyMark, setMark } from "../nft/mark.ts";
import { when } from "../nft/matches.ts";
import { dupTo, type FeatureRules, fromPeer, isTranslated, type Scope } from "./scope.ts";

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

/** A container's reply gets the floating address only after routing. So it has a mark meanwhile, by which routing rules know it. */
export function translatedReplyRules({ words: { ip }, layout, sets }: Scope): FeatureRules {
  const reply = formatMark(keptMark(layout.marks));
  const none = formatMark(0);
  const replace = (from: string, to: string): string[] =>
    [
      ["reply", "original"],
      ["original", "reply"],
    ].map(
      ([own, other]) =>
        `${isTranslated} ct direction ${own} ${sets.away.by(`ct ${other} ${ip} daddr`).has} meta mark ${from} meta mark set ${to}`,
    );
  return {
    chains: when(
      layout.isTracking && layout.isFollowing,
      { name: "mark_reply", hook: "type filter hook prerouting priority 501", rules: replace(none, reply) },
      { name: "unmark_reply", hook: "type filter hook forward priority raw", rules: replace(reply, none) },
    ),
  };
}
