/**
 * The relay's rules: it keeps its own connections, and passes everything else to the holder.
 *
 * The relay's connection tracking and sockets say what is its own, so the decision needs no tracker. Flows of earlier
 * holders are followed as in holder-rules.ts, before these rules.
 */
import type { AgentAddress, Follow, LinkId } from "../../node/state.ts";
import { formatMark, keptMark, relayedMark } from "../nft/mark.ts";
import { chainFor, counterName, setName } from "../nft/names.ts";
import { openingTtl, pureSyn, type RuleScope } from "./rule-scope.ts";

/** How long the relay remembers a connection of the holder that the trackers have not reported yet. */
const unreportedSeconds = 3;

/** The owner that gets new connections; undefined if this host is no relay of the address. */
export function holderBehind({ egress, follows }: AgentAddress): Follow | undefined {
  return egress.kind === "relay" ? follows.find(({ link }) => link === egress.link) : undefined;
}

/** Decides about TCP packets that are in no owner's sets, after connection tracking. */
export function relaySegments(scope: RuleScope, address: AgentAddress, { link, settled }: Follow): string[] {
  const { ttl, inbound } = scope.words;
  const keep = `${scope.setMark(keptMark(scope.host.marks))} accept`;
  const own = `${inbound} @${setName.ofLink("own", link)}`;
  // A SYN that gets here reuses the ports of a connection that has ended.
  const reused = `${pureSyn} ${own} update @${setName.ofLink("learnt", link)} { ${inbound} }`;
  return [
    isDecided(scope),
    "ct status seen-reply accept",
    `tcp dport != @${setName.ofAddress("bound", address.private)} socket wildcard 0 ${keep}`,
    ...(address.watchDrain ? [reused, `${pureSyn.replace("==", "!=")} ${own} ${keep}`] : []),
    // A holder that was draining until the flip accepts only a SYN with this time to live.
    ...(settled ? [] : [`${pureSyn} ${ttl} set ${openingTtl}`]),
    ...passOn(scope, link),
  ];
}

/** The same for UDP. `followed` matches the ports whose flows stay during the drain; undefined: none stay. */
export function relayDatagrams(
  scope: RuleScope,
  { watchDrain, cut }: AgentAddress,
  { link }: Follow,
  followed: string | undefined,
): string[] {
  const old = watchDrain && !cut && followed !== undefined ? [`${followed}ct status seen-reply accept`] : [];
  return [isDecided(scope), "ct direction reply accept", ...old, ...passOn(scope, link)];
}

/** Passes on other protocols, except answers and errors for this host. */
export function relayOthers(scope: RuleScope, { private: own, egress }: AgentAddress): string[] {
  const { saddr, daddr, icmp } = scope.words;
  if (egress.kind !== "relay") return [];
  const undecided = `meta mark & ${formatMark(scope.host.marks.mask)} == 0`;
  const other = `${daddr} ${own} ${saddr} != ${scope.fabric} ${undecided}`;
  const pass = `goto ${chainFor.follow(egress.link)}`;
  return [`${other} ct state new ${pass}`, `${other} ct state invalid ${icmp} type echo-reply ${pass}`];
}

/**
 * Handles the holder's TCP packets of flows that the trackers have not reported. They are remembered for ICMP errors and for
 * the next flip, and only briefly, because the trackers never report the end of a short connection.
 *
 * Until the switch has settled, the holder may get packets of other owners. Its resets for them are dropped.
 */
export function fromHolder(scope: RuleScope, { link, settled }: Follow): string[] {
  const { outbound } = scope.words;
  return [
    ...(settled ? [] : [`tcp flags & (rst | ack) == rst counter name ${counterName("refused", link)} drop`]),
    "tcp flags & rst == rst accept",
    `update @${setName.ofLink("half", link)} { ${outbound} timeout ${unreportedSeconds}s }`,
  ];
}

function isDecided(scope: RuleScope): string {
  return `meta mark & ${formatMark(scope.host.marks.mask)} != 0 accept`;
}

/** Connection tracking has an entry for the first packet. The mark keeps it out of this host's flows. */
function passOn(scope: RuleScope, link: LinkId): string[] {
  return [`ct state new ${scope.setConnectionMark(relayedMark(scope.host.marks))}`, `goto ${chainFor.follow(link)}`];
}
