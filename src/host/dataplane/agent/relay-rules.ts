/**
 * The relay's rules: it keeps its own connections, and passes everything else to the holder.
 *
 * The relay's connection tracking and sockets say what is its own, so the decision needs no tracker. Flows of earlier
 * holders are followed as in holder-rules.ts, before these rules.
 */
import { type AgentAddress, type Follow, hasSwitched } from "../../../core/node/state.ts";
import { formatMark, relayedMark } from "../nft/mark.ts";
import { counterName, setName } from "../nft/names.ts";
import { newFlowRules } from "./new-flow-rules.ts";
import { isDrainingRelay } from "./new-flows.ts";
import { pureSyn, type RuleScope, synAck } from "./rule-scope.ts";

/** How long the relay remembers a connection of the holder that the trackers have not reported yet. */
const unreportedSeconds = 3;

/** Decides about TCP packets that are in no owner's sets, after connection tracking. */
export function relaySegments(scope: RuleScope, address: AgentAddress, { link }: Follow): string[] {
  return [
    isDecided(scope),
    "ct status seen-reply accept",
    `${scope.words.daddr} . tcp dport != ${scope.set(setName.ofAddress("bound", address.private))} socket wildcard 0 ${scope.keep}`,
    `${pureSyn} goto ${scope.chain("new", address.private)}`,
    ...(address.watchDrain ? [`${scope.words.flowIn} ${scope.set(setName.ofLink("own", link))} ${scope.keep}`] : []),
    // The mark keeps an entry that this packet has created out of the relay's flows.
    `ct state new ${scope.setConnectionMark(relayedMark(scope.host.marks))}`,
    `goto ${scope.chain("follow_link", link)}`,
  ];
}

/** The same for UDP. `followed` matches the ports whose flows stay during the drain; undefined: none stay. */
export function relayDatagrams(scope: RuleScope, address: AgentAddress, followed: string | undefined): string[] {
  const { egress } = address;
  const old =
    isDrainingRelay(address) && hasSwitched(egress) && followed !== undefined
      ? [
          `${followed}ct status seen-reply accept`,
          `${followed}${scope.words.datagramIn} ${scope.set(setName.ofLink("udp_sent", egress.link))} ${scope.keep}`,
        ]
      : [];
  return [isDecided(scope), "ct direction reply accept", ...old, ...newFlowRules(scope, address, "udp")];
}

/** Passes on other protocols, except answers and errors for this host. They belong to the rest of the address. */
export function relayOthers(scope: RuleScope, { egress, moving }: AgentAddress): string[] {
  if (egress.kind !== "relay" || moving?.kind === "only") return [];
  const undecided = scope.hasMark(0);
  return [
    `${undecided} ct state new goto ${scope.chain("opening_link", egress.link)}`,
    `${undecided} ct state invalid ${scope.words.icmp} type echo-reply goto ${scope.chain("follow_link", egress.link)}`,
  ];
}

/**
 * Handles the holder's TCP packets of flows that the trackers have not reported. They are remembered for ICMP errors and for
 * the next flip, and only briefly, because the trackers never report the end of a short connection.
 *
 * Until the switch has settled, the holder may get packets of other owners. Its resets for them are dropped.
 */
export function fromHolder(scope: RuleScope, { link, settled }: Follow): string[] {
  const { saddr, flowOut } = scope.words;
  return [
    ...(settled ? [] : [`tcp flags & (rst | ack) == rst ${scope.count(counterName("refused", link), saddr)} drop`]),
    "tcp flags & rst == rst return",
    // It is the first packet of a new connection that meets the relay's forward filter.
    `${synAck} ${scope.count(counterName("entered", link), saddr)}`,
    `update ${scope.set(setName.ofLink("half", link))} { ${flowOut} timeout ${unreportedSeconds}s }`,
  ];
}

function isDecided(scope: RuleScope): string {
  return `meta mark & ${formatMark(scope.host.marks.mask)} != 0 accept`;
}
