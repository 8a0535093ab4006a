/**
 * The rules for balanced addresses. A node serves each SYN that it gets. Another packet that its connection tracking does not know
 * visits the claimants in turn. If all refuse it, it arrives at its uplink again, where the node's firewall and NAT get it.
 *
 * A claimant asks nobody, and each step lowers the time to live. So no packet circles.
 */
import { familyOf } from "../../../core/flow/address.ts";
import { isIcmpError } from "../nft/icmp-errors.ts";
import { keysOf } from "../nft/kernel-set.ts";
import { isFin, opensConnection, when } from "../nft/matches.ts";
import { dnsPort } from "../nft/peer-protocol.ts";
import type { FamilyWords } from "../nft/rule-family.ts";
import type { Chain, TableContent } from "../nft/table-update.ts";
import { passGuard } from "./guard.ts";
import {
  claimantsMax,
  classOf,
  hopNetworks,
  linkAddressOf,
  type Message,
  portsOf,
  type RuleLayout,
  tunnelDevice,
  uplinkHopOf,
} from "./layout.ts";
import {
  type Fate,
  type FlowSets,
  fates,
  flowSets,
  linkSources,
  type NotedSets,
  notedSets,
  peer,
  tallyOf,
  type WrittenSets,
} from "./sets.ts";

interface Scope extends RuleLayout {
  readonly words: FamilyWords;
  readonly sets: NotedSets;
  /** A packet's address, protocol and port. */
  readonly port: string;
}

export const handedCounter = "handed_packets";
const fromTunnel = `iifname "${tunnelDevice}"`;
/** The traffic class of a packet that arrives at its uplink for the second time. */
const refusedByAll = '"ba70:1"';
const isKnown = "ct status confirmed";
const isFlow = "meta l4proto { tcp, udp }";
const stay = `${peer} set none accept`;
/** The time to live that a packet needs to reach a peer, the uplink again, and then a server on another node. */
const hopsMin = 7;
/** A longer TCP packet has data. */
const headersMaxBytes = 120;

const protocols = ["tcp", "udp"] as const;
const forFlows = ({ words }: Scope, rule: (sets: FlowSets) => string): string[] =>
  protocols.map((protocol) => `meta l4proto ${protocol} ${rule(flowSets(words, protocol))}`);
const copyTo = ({ deviceIndex }: Scope, hop: string): string =>
  `dup to ${hop} device numgen random mod 1 offset ${deviceIndex}`;
const send = (scope: Scope, message: Message): string => copyTo(scope, `${peer} map @${message}_hops`);
const count = ({ port }: Scope, fate: Fate): string => `update @${tallyOf(fate)} { ${port} timeout 10m counter }`;

export function balancedContent(words: FamilyWords, layout: RuleLayout, written: WrittenSets): TableContent {
  const { service } = keysOf(words);
  const scope = { ...layout, words, sets: notedSets(words), port: service.fields };
  const noted = [
    scope.sets,
    { sources: linkSources(words) },
    ...protocols.map((protocol) => flowSets(words, protocol)),
  ].flatMap((sets) => Object.values(sets));
  return {
    chains: [arriving, searching, arrivingAgain, answering, probing, beginning, lettingGo].flatMap((chainsOf) =>
      chainsOf(scope),
    ),
    sets: new Map([
      ...noted.map(({ name, definition }) => [name, definition] as const),
      ...[...written].map(([name, { definition }]) => [name, definition] as const),
      ...fates.map((fate) => [tallyOf(fate), `${service.type}; flags dynamic,timeout`] as const),
    ]),
    counters: [handedCounter],
  };
}

function arriving({ words, local, tunnelPort, port, sets }: Scope): Chain[] {
  const { family, saddr, daddr } = words;
  return [
    {
      name: "prerouting",
      // After connection tracking and before NAT. A packet that is dropped here leaves no tracking entry.
      hook: "type filter hook prerouting priority mangle - 1",
      rules: [
        `${fromTunnel} goto tunnel`,
        `${isKnown} accept`,
        passGuard,
        ...when(familyOf(local) === family, `udp dport ${tunnelPort} ${saddr} != @nodes jump stranger`),
        `${daddr} @addresses iifname @uplinks ${saddr} != @nodes ct state != untracked jump outside`,
        `${saddr} @addresses ${peer} set th sport . th dport map @testers ${daddr} set ${saddr} goto answered`,
      ],
    },
    {
      name: "outside",
      rules: [
        `${peer} ${refusedByAll} goto arrived_again`,
        `${isIcmpError(family)} ${peer} set none goto search`,
        `${port} != @ports return`,
        `${opensConnection} goto claim`,
        `udp dport ${dnsPort} accept`,
        `${peer} set none ${peer} set ${peer} . ${daddr} map @claimants jump note_arrival`,
        `${peer} set none goto search`,
      ],
    },
    // The tunnel's filter drops these too, but only after the node's NAT and firewall have spent time on them.
    {
      name: "stranger",
      rules: [`${port} != @ports fib daddr type { local, broadcast, multicast } drop`, `${daddr} @nodes drop`],
    },
    { name: "claim", rules: [sets.used.note, `${daddr} != @claimed ${sets.unclaimed.note}`, stay] },
  ];
}

function searching(scope: Scope): Chain[] {
  const { words, sets, roomBytes } = scope;
  const { unanswered, undelivered, delivering } = sets;
  // A datagram of no kept flow may begin a new one. That would work without baton, so it skips a peer that might lose it.
  const mayBeNew = `meta l4proto udp ${flowSets(words, "udp").kept.lacks}`;
  const ask = [
    ...forFlows(scope, ({ refused }) => `${refused.has} ${refused.note} return`),
    `${peer} @skipped goto skip_dead`,
    ...forFlows(scope, ({ handed, kept }) => `${handed.has} ${unanswered.lacks} ${kept.note}`),
    ...when(roomBytes !== undefined, `${mayBeNew} meta length > ${roomBytes} return`),
    `${isFlow} ${sets.probed.lacks} jump probe`,
    `${sets.missed.has} ${sets.awaited.lacks} goto skip_dead`,
    `${mayBeNew} ${unanswered.has} ${sets.prompt.lacks} return`,
    `${mayBeNew} ${undelivered.has} ${delivering.lacks} return`,
    ...forFlows(scope, ({ handed }) => handed.note),
    `counter name ${handedCounter} ${send(scope, "ask")} drop`,
  ];
  const returned = [
    ...forFlows(scope, ({ handed, kept }) => `${handed.forget} ${kept.forget}`),
    `${isKnown} ${stay}`,
    ...forFlows(scope, ({ refused }) => `ct state new ${refused.note}`),
    "goto search",
  ];
  const unowned = [`${fromTunnel} goto to_uplink`, "ct state new goto claim", stay];
  const next = `${words.ttl} >= ${hopsMin} ${peer} set ${peer} . ${words.daddr} map @claimants goto ask`;
  return [
    // nftables has no loops. `ask` returns here if it skips a claimant.
    { name: "search", rules: [...Array.from({ length: claimantsMax }, () => "jump next_claimant"), "goto unowned"] },
    { name: "next_claimant", rules: [next, "goto unowned"] },
    { name: "ask", rules: ask },
    {
      name: "skip_dead",
      rules: forFlows(
        scope,
        ({ kept, handed }) => `${kept.has} ${kept.forget} ${handed.forget} ${count(scope, "peer-dead")}`,
      ),
    },
    { name: "returned", rules: returned },
    { name: "unowned", rules: unowned },
  ];
}

/** A refused packet can open a flow. So the firewall and the reverse-path filter must see it as it first arrived. */
function arrivingAgain(scope: Scope): Chain[] {
  const { words, sets, uplinks } = scope;
  const { undelivered, delivering } = sets;
  const sources = linkSources(words);
  const note = [
    ...uplinks.map(({ name }) => `iifname "${name}" ${peer} set ${classOf(name)}`),
    // An update keeps the old value, and a client's next flow may come through another router.
    `meta l4proto udp ${flowSets(words, "udp").arrived.lacks} ${sources.forget}`,
    ...forFlows(scope, ({ arrived }) => arrived.note),
    `meta l4proto udp ${sources.note}`,
  ];
  const toUplink = [
    `meta l4proto udp ${undelivered.lacks} ${delivering.note} ${undelivered.note}`,
    ...uplinks.flatMap(({ name, number }) => {
      const arrive = `${peer} set ${refusedByAll} ${copyTo(scope, uplinkHopOf(words.family, number))} drop`;
      return forFlows(scope, ({ arrived }) => `${peer} set ${classOf(name)} ${arrived.has} ${arrive}`);
    }),
    "drop",
  ];
  return [
    { name: "note_arrival", rules: note },
    { name: "to_uplink", rules: toUplink },
    { name: "arrived_again", rules: [`meta l4proto udp ${undelivered.forget} ${sources.restore}`, "goto unowned"] },
  ];
}

function answering(scope: Scope): Chain[] {
  const { words, sets, local, port } = scope;
  const is = (message: Message): string => `ether daddr ${linkAddressOf(local, message)}`;
  const fromPeer = [
    `${is("ask")} goto asked`,
    `${is("refuse")} ${words.daddr} @addresses goto returned`,
    `${is("probe")} goto answer`,
    `${is("answer")} goto answered`,
    "drop",
  ];
  const asked = [
    `${isKnown} ${port} @ports goto keep`,
    `${isKnown} ${isIcmpError(words.family)} ${words.daddr} @addresses ${stay}`,
    // The peer's NAT would take a segment outside the window for the beginning of a connection.
    ...forFlows(scope, ({ taken }) => `ct state invalid ${taken.has} drop`),
    "goto refuse",
  ];
  const keep = [
    `tcp flags & rst == rst ${stay}`,
    `${sets.check_pause.lacks} jump check`,
    ...forFlows(scope, ({ taken }) => `${taken.lacks} ${taken.add} ${count(scope, "kept")}`),
    ...forFlows(scope, ({ taken }) => taken.note),
    sets.keeping.note,
    stay,
  ];
  return [
    { name: "tunnel", rules: [`${peer} set ether saddr map @senders meta pkttype set host goto from_peer`, "drop"] },
    { name: "from_peer", rules: fromPeer },
    { name: "asked", rules: asked },
    { name: "keep", rules: keep },
    { name: "refuse", rules: [send(scope, "refuse"), "drop"] },
  ];
}

/**
 * A probe is a copy of a client's packet, so the kernel tests its peers without an agent. A peer behind a router answers
 * outside the tunnel and from the balanced address. If the router drops that, it would drop the replies to clients too.
 */
function probing(scope: Scope): Chain[] {
  const { family, saddr, daddr } = scope.words;
  const { probed, unanswered, missed, awaited, prompt, beating } = scope.sets;
  const [from, to] = portsOf(scope.local);
  const probe = [
    `${isFin} return`,
    `${unanswered.has} ${missed.lacks} ${awaited.lacks} ${awaited.note} ${missed.note}`,
    `${unanswered.lacks} ${prompt.note} ${awaited.note}`,
    `${probed.note} ${unanswered.note} ${send(scope, "probe")}`,
  ];
  const answer = [
    `${daddr} @addresses ${saddr} set ${daddr} ${daddr} set ${peer} map @routed goto test_source`,
    send(scope, "answer"),
    "drop",
  ];
  const sign = protocols.map((protocol) => `${protocol} sport set ${from} ${protocol} dport set ${to}`);
  const heartbeat = when(family === 4, `${daddr} ${hopNetworks[4]} ${beating.note}`);
  return [
    { name: "probe", rules: probe },
    { name: "answer", rules: answer },
    { name: "test_source", rules: [...sign, `dup to ${daddr} drop`] },
    { name: "answered", rules: [...heartbeat, `${unanswered.forget} ${missed.forget}`, "drop"] },
  ];
}

/** Only the first packet of a flow passes a NAT chain, so these rules cost later packets nothing. */
function beginning({ words, port, local, tunnelPort }: Scope): Chain[] {
  // While the NAT's rules change, a first packet can pass untranslated. Its tracking entry would spoil every retry.
  const untranslated = `${port} @ports iifname @uplinks drop`;
  // A Service can name the tunnel's port as its endpoint. A pod could then reach the tunnel through a node port, with the
  // trusted source address of its node.
  const redirected = when(familyOf(local) === words.family, `udp dport ${tunnelPort} ct status dnat drop`);
  return [
    { name: "first_forwarded", hook: "type nat hook postrouting priority 90", rules: [untranslated] },
    { name: "first_received", hook: "type nat hook input priority 90", rules: redirected },
  ];
}

/**
 * A node refuses its own flow if its filters drop the packets, or if the client keeps repeating a segment. The client then
 * fares as without baton.
 */
function lettingGo(scope: Scope): Chain[] {
  const { check_1, check_2, check_3, check_pause, segment_seen: seen, segment_young: young } = scope.sets;
  const letGo = (fate: Fate): Chain => ({
    name: `${tallyOf(fate)}_and_refuse`,
    rules: [...forFlows(scope, ({ taken }) => `${taken.has} ${taken.forget} ${count(scope, fate)}`), "goto refuse"],
  });
  const filtered = letGo("peer-filter");
  const stalled = letGo("replies-lost");
  const strike = [
    `${check_3.has} goto ${filtered.name}`,
    `${check_2.has} ${check_3.note}`,
    `${check_1.has} ${check_2.note}`,
    check_1.note,
  ];
  const check = [
    ...when(scope.isKeeping, ...strike),
    check_pause.note,
    `tcp flags & psh == 0 meta length <= ${headersMaxBytes} return`,
    `${seen.has} ${young.lacks} goto ${stalled.name}`,
    `${seen.lacks} ${young.note} ${seen.note}`,
  ];
  // These chains run before the source NAT replaces the client's address.
  const delivered = ["postrouting", "input"].map((hook) => ({
    name: `delivered_${hook}`,
    hook: `type filter hook ${hook} priority 90`,
    rules: [`${fromTunnel} ${check_1.has} ${check_1.forget} ${check_2.forget} ${check_3.forget}`],
  }));
  return [{ name: "check", rules: check }, filtered, stalled, ...when(scope.isKeeping, ...delivered)];
}
