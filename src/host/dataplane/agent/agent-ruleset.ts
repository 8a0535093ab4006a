/**
 * Renders the agent's nftables table from its desired state, as one transaction.
 *
 * This file defines the hooks, and group-chains.ts the chains to which they lead. A
 * transaction rewrites the changed chains, but it keeps the wanted sets and counters, so that nothing is lost that the kernel
 * has learnt (invariant D6). Followed packets are translated statelessly before connection tracking sees them, so no
 * NAT entry can outlive a remap and affect a later connection.
 */

import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { type AgentAddress, type AgentState, type Link, localEndOf, servedAtPeer } from "../../../core/node/state.ts";
import { attemptChains, attemptSetDefinitions } from "../nft/attempt-rules.ts";
import { decideErrors, errorsToClients, smallerPaths } from "../nft/icmp-errors.ts";
import { each, type HookChain, type ParsedRule, type Rule } from "../nft/hook-chains.ts";
import { arrivedMark, formatMark, packetMark } from "../nft/mark.ts";
import { when } from "../nft/matches.ts";
import { Memo } from "../nft/memo.ts";
import { chainFor, channelDeviceName, clashingSet, definitionOf, tableName } from "../nft/names.ts";
import { oneOf } from "../nft/one-of.ts";
import { withIpv6Chains } from "../nft/rule-family.ts";
import { objectsOf, renderUpdate, type TableObjects } from "../nft/table-update.ts";
import { type AddressObjects, addressObjects } from "./address-objects.ts";
import { answerAsAsked, answerChains, answerSets, rememberAsked } from "./answer-rules.ts";
import { attemptScopes } from "./attempt-scopes.ts";
import { acceptBridged, bridgeChains } from "./bridge-rules.ts";
import { dropStrayPackets } from "./channel-filter.ts";
import { vxlanPort } from "./channel-ports.ts";
import { edgeChains } from "./edge-rules.ts";
import { hiddenMarkChains } from "./hidden-marks.ts";
import { returnSources } from "./holder-rules.ts";
import { guardHosted, guardSshServers } from "./hosted-rules.ts";
import { routeCopies } from "./masqueraded-rules.ts";
import { newFlowRules } from "./new-flow-rules.ts";
import { catchRefusals } from "./offer-rules.ts";
import { acceptOwnClients, onHostChains, stateOfForm, withoutHostRules } from "./on-host-rules.ts";
import { markOpeningAgain, routeOpeningCopies } from "./opening-rules.ts";
import { noteHolderProtocols, toOtherProtocols } from "./other-protocols.ts";
import { translateKnown } from "./own-opens.ts";
import { catchProofs, countSuperseded, neverOpen } from "./owner-rules.ts";
import { passedChains } from "./passed-rules.ts";
import { acceptAttached } from "./passing-host.ts";
import { changePorts, isShared, refusalsToOwners, takeRefusals, trackRefusals } from "./port-clashes.ts";
import { catchAnswers, forwardAnswers } from "./proof-rules.ts";
import { takeReentered } from "./reentry-rules.ts";
import { relayOthers } from "./relay-rules.ts";
import { strictFilterChains } from "./reverse-paths.ts";
import { type AgentHost, type Chain, compile, pureSyn, RuleScope, stateOfFamily } from "./rule-scope.ts";
import { countAnswers } from "./share-rules.ts";
import { onlyDrainsSockets, returnReply, takeFollowed } from "./shortcuts.ts";
import { exemptions, trackingChain } from "./tracking-rules.ts";
import { afterTranslation, catchCut, routeSegments, translatedEgress, untrackSegments } from "./translated-rules.ts";
import { toUntracked } from "./untracked-ports.ts";

/** `scope`: of the whole state. */
export function agentTable(scope: RuleScope): TableContent {
  const { state, host, grouping } = scope;
  const onHost = stateOfForm(state, "on-host");
  const hasOnHost = onHost.addresses.length + onHost.links.length > 0;
  const scopesOf = (ofForm: AgentState, own: AgentHost): RuleScope[] =>
    [stateOfFamily(ofForm, 4) ?? ofForm, stateOfFamily(ofForm, 6) ?? []]
      .flat()
      .map((ofFamily) => new RuleScope(ofFamily, own, grouping));
  const translated = scopesOf(
    stateOfForm(state, "translated"),
    hasOnHost ? { ...host, trackExternalOnly: false } : host,
  );
  const hosted = hasOnHost ? scopesOf(onHost, withoutHostRules(host)) : [];
  const parts = [...translated, ...hosted];
  const attempts = attemptScopes(parts);
  const rules = scope.compile([
    ...chainsOf(translated, state.links, ""),
    ...chainsOf(hosted, state.links, "on_host_"),
    ...guardSshServers(state.links),
    ...hiddenMarkChains(scope),
    ...strictFilterChains(scope),
    trackingChain(scope),
    ...attempts.flatMap(attemptChains),
  ]);
  const pools = poolContent(grouping.pools);
  return {
    ...rules,
    sets: new Map([...pools.sets, ...rules.sets, ...parts.flatMap(setsOf), ...attempts.flatMap(attemptSetDefinitions)]),
    elements: new Map([...pools.elements, ...(rules.elements ?? [])]),
  };
}

function setsOf(scope: RuleScope): (readonly [name: string, definition: string])[] {
  const { state, words } = scope;
  const clashing = [words.named(clashingSet.name), definitionOf(clashingSet, words)] as const;
  return [...when(state.addresses.some(isShared), clashing), ...answerSets(scope)];
}

/** `links`: of both forms of addresses. `prefix`: of the names of the base chains. */
function chainsOf(scopes: readonly RuleScope[], links: readonly Link[], prefix: string): HookChain[] {
  const [ipv4 = [], ipv6 = []] = scopes.map((scope) => {
    const ofFamily = links.filter(({ localPrivate }) => familyOf(localPrivate) === scope.family);
    const hooks = baseChains(scope, vxlanGuard(scope, ofFamily));
    return hooks.map((chain) => ({ ...chain, name: `${prefix}${chain.name}` }));
  });
  const others = scopes.flatMap((scope) => [...scope.groups.flatMap(groupChains), ...answerChains(scope)]);
  return [...withIpv6Chains(ipv4, ipv6), ...others];
}

/** Omits base chains without rules, because every hook adds cost to each packet of the host. */
function baseChains(scope: RuleScope, first: readonly Rule[], sending: readonly IpAddress[]): HookChain[] {
  const sharesChains = onlyDrainsSockets(scope);
  const chains: HookChain[] = [
    {
      name: "prerouting_raw",
      hook: "type filter hook prerouting priority raw",
      rules: [...first, ...prerouting(scope)],
    },
    ...afterTracking(scope),
    beforeOutputTracking(scope),
    { name: "output_route", hook: "type route hook output priority mangle", rules: outputRoute(scope) },
    { name: "forward", hook: "type filter hook forward priority filter", rules: forward(scope) },
    {
      name: "postrouting",
      hook: "type filter hook postrouting priority srcnat",
      rules: [...errorsToClients(scope), ...returnSources(scope)],
    },
    {
      name: "postrouting_known",
      hook: "type nat hook postrouting priority srcnat - 10",
      rules: [
        ...changePorts(scope),
        ...each("known", scope.state.addresses, (address) => translateKnown(scope, address)),
      ],
    },
    {
      name: "prerouting_unserved",
      hook: "type nat hook prerouting priority dstnat + 10",
      rules: each("new", scope.state.addresses, (address) => newFlowRules(scope, address, "translated")),
    },
    ...afterTranslation(scope),
    ...bridgeChains(scope),
    ...onHostChains(scope),
    ...edgeChains(scope),
    catchAnswers(scope),
    countAnswers(scope),
    {
      name: "postrouting_own",
      hook: "type filter hook postrouting priority srcnat + 15",
      rules: sharesChains ? [] : toSent(scope, sending),
    },
    {
      name: "postrouting_affinity",
      hook: "type filter hook postrouting priority srcnat + 16",
      rules: [...catchRefusals(scope), ...noteHolderProtocols(scope)],
    },
    // After all other rules, which distinguish packets by their marks.
    {
      name: "postrouting_tunnels",
      hook: "type filter hook postrouting priority srcnat + 20",
      rules: tunnelsUnmarked(scope),
    },
    ...passedChains(scope, sharesChains ? sending : []),
  ];
  return chains.filter(({ rules }) => rules.length > 0);
}

/** The chains for arriving packets that connection tracking has seen. */
function afterTracking(scope: RuleScope): HookChain[] {
  const [early, late] = onlyDrainsSockets(scope) ? [[], tracked(scope)] : [tracked(scope), []];
  return [
    // wg-quick and others replace the whole mark of tracked packets at the priority mangle.
    { name: "prerouting_unknown", hook: "type filter hook prerouting priority mangle + 1", rules: early },
    {
      name: "input",
      hook: "type filter hook input priority mangle",
      rules: [...catchProofs(scope), ...guardHosted(scope), ...rememberAsked(scope), ...late, ...smallerPaths(scope)],
    },
  ];
}

/** Only the correction of a source address needs a chain that routes the packet again. */
function beforeOutputTracking(scope: RuleScope): Chain {
  const answers = answerAsAsked(scope);
  const rules = [...answers, ...outputRaw(scope)];
  return answers.length === 0
    ? { name: "output_raw", hook: "type filter hook output priority raw", rules }
    : { name: "output_answer", hook: "type route hook output priority raw - 10", rules };
}

function outputRaw(scope: RuleScope): string[] {
  const { saddr, daddr, icmp } = scope.words;
  const { links, probeSource } = scope.state;
  const proofs = links.some((link) => link.ownerEnd) ? [`${daddr} ${probeSource} notrack`] : [];
  const probes = links.some((link) => !link.ownerEnd) ? [`${saddr} ${probeSource} notrack`] : [];
  // The holder sends packets out of the device on which they arrived. No sysctl keeps IPv6 from redirecting their senders.
  const redirects = scope.family === 6 && probes.length > 0 ? [`${icmp} type nd-redirect drop`] : [];
  return [...redirects, ...proofs, ...probes, ...untrackSegments(scope), ...exemptions(scope, "sport")];
}

function prerouting(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  const { state } = scope;
  const external = scope.outsideFabric(saddr);
  const deciding = state.addresses.filter((address) => address.follows.length > 0);
  const directPeers = [...new Set(scope.heldLinks.flatMap((link) => (link.kind === "direct" ? link.peerPrivate : [])))];
  return [
    ...forwardAnswers(scope),
    ...each("arrived", scope.ownedLinks, (link) => {
      const arrives = `${daddr} ${link.localPrivate} ${external} ${scope.fromPeer(link)}`;
      return [...takeFollowed(scope, link, arrives), `${arrives} goto ${scope.chain("arrival_link", link.id)}`];
    }),
    // The owner may pass connections to containers of this host. Those packets are no return traffic.
    ...each("attached", directPeers, (peer) => acceptAttached(scope, `${saddr} ${peer} `)),
    ...each("returned", scope.heldLinks, (link) => [
      `${saddr} ${servedAtPeer(link)} ${scope.outsideFabric(daddr)} ${scope.fromPeer(link)} goto ${scope.chain("return_link", link.id)}`,
      `${saddr} ${state.probeSource} ${daddr} ${link.localPrivate} tcp dport ${link.id} goto ${scope.chain("follow_link", link.id)}`,
    ]),
    ...dropStrayPackets(scope),
    ...takeReentered(scope),
    ...each("refusals", state.addresses, (address) => trackRefusals(scope, address)),
    ...each("new", deciding, (address) => newFlowRules(scope, address, "first")),
    ...each(
      "tcp",
      deciding,
      (a) => `${daddr} ${a.private} ${external} meta l4proto tcp goto ${scope.chain("decide", a.private)}`,
    ),
    ...each(
      "udp",
      deciding,
      (a) => `${daddr} ${a.private} ${external} meta l4proto udp goto ${scope.chain("udp", a.private)}`,
    ),
    // Only the rules from here on meet packets from within the fabric.
    ...exemptions(scope, "dport"),
    ...each("errors", deciding, decideErrors),
    ...each("others", deciding, (address) => toOtherProtocols(scope, address)),
  ];
}

/** Accepts the packets of a tunnel only from its peer, because VXLAN itself does not check the outer source address. */
function vxlanGuard(scope: RuleScope, links: readonly Link[]): Rule[] {
  const { saddr, daddr } = scope.words;
  const vxlan = links.filter((link) => link.kind === "vxlan");
  if (vxlan.length === 0) return [];
  const byEnds = Map.groupBy(vxlan, (link) => `${saddr} ${link.peerPrivate} ${daddr} ${localEndOf(link)}`);
  const known = each(
    "tunnels",
    [...byEnds],
    ([ends, same]) => `udp dport ${vxlanPort} ${ends} @th,96,24 ${oneOf(same.map(({ id }) => id))} notrack accept`,
  );
  return [...known, `udp dport ${vxlanPort} drop`];
}

/**
 * Clears the mark of packets that enter a tunnel, after they have been routed. The outer packet would inherit the mark,
 * and be routed into the tunnel again.
 */
function tunnelsUnmarked(scope: RuleScope): Rule[] {
  const tunnels = scope.state.links.filter((link) => link.kind !== "direct");
  return each("unmarked", tunnels, (link) => `oifname "${channelDeviceName(link)}" ${scope.setMark(0)}`);
}

/** Leads to the chains for sent packets. Return traffic has the private address by now, and is recognised by its mark. */
function toSent(scope: RuleScope, sending: readonly IpAddress[]): Rule[] {
  const { saddr, daddr } = scope.words;
  const returned = each(
    "returned",
    scope.heldLinks,
    (link) => `${scope.hasMark(packetMark(scope.host.marks, "returned", link.id))} accept`,
  );
  const own = each(
    "sent",
    sending,
    (address) => `${saddr} ${address} ${scope.outsideFabric(daddr)} goto ${scope.chain("sent", address)}`,
  );
  return own.length === 0 ? [] : [...returned, ...own];
}

function tracked(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  const { state } = scope;
  const owners = scope.ownedLinks;
  const noOpen = [...new Set(owners.map((link) => link.localPrivate))];
  const arrived = scope.hasMark(arrivedMark(scope.host.marks));
  return [
    ...markOpeningAgain(scope),
    ...catchCut(scope),
    // Nearly all packets from a channel. None of the other rules concerns them.
    ...(owners.length === 0
      ? []
      : [`tcp flags & (syn | rst) == 0 ${arrived} accept`, `meta l4proto udp ${arrived} ct state != untracked accept`]),
    ...toUntracked(scope),
    ...each("refusals", state.addresses, (address) => takeRefusals(scope, address)),
    ...each("superseded", state.addresses, (address) => countSuperseded(scope, address)),
    ...each("opening", noOpen, (address) => neverOpen(scope, address)),
    ...each("unknown", state.addresses, (address) => [
      ...(address.follows.length === 0
        ? []
        : [
            `${daddr} ${address.private} ${scope.outsideFabric(saddr)} meta l4proto tcp goto ${scope.chain("unknown", address.private)}`,
            `${daddr} ${address.private} ${scope.outsideFabric(saddr)} meta l4proto udp goto ${scope.chain("udp_unknown", address.private)}`,
          ]),
      ...relayOthers(scope, address),
    ]),
  ];
}

function outputRoute(scope: RuleScope): Rule[] {
  const { saddr, daddr, icmp } = scope.words;
  const { state } = scope;
  const external = ({ private: own }: AgentAddress) => `${saddr} ${own} ${scope.outsideFabric(daddr)}`;
  const toEgress = ({ private: own }: AgentAddress) => `goto ${scope.chain("egress", own)}`;
  return [
    ...catchCut(scope),
    ...routeSegments(scope),
    ...routeCopies(scope),
    ...routeOpeningCopies(scope),
    ...acceptOwnClients(scope, "output"),
    ...each("replies", state.addresses, (address) => returnReply(scope, address)),
    // Nearly all other packets of old connections. None of the next rules concerns them.
    ...each(
      "established",
      state.addresses.filter(({ egress, holdOpens }) => egress.kind !== "normal" && !holdOpens),
      (address) => `${external(address)} ct state established ${toEgress(address)}`,
    ),
    ...each("proofs", scope.ownedLinks, (link) => {
      const mark = scope.setMark(packetMark(scope.host.marks, "egress", link.id));
      const answer = `${saddr} ${link.localPrivate} ${daddr} ${state.probeSource}`;
      const proof = `${answer} tcp sport ${link.id}`;
      return [
        link.returnPath === "direct" ? `${proof} accept` : `${proof} ${mark} accept`,
        `${answer} ${icmp} type echo-reply ${icmp} id ${link.id} ${mark} accept`,
      ];
    }),
    ...refusalsToOwners(scope),
    ...each("egress", state.addresses, (address) => [
      ...(address.holdOpens ? [`${external(address)}${scope.exceptControl} ${pureSyn} drop`] : []),
      ...(address.egress.kind === "normal" ? [] : [`${external(address)} ${toEgress(address)}`]),
      ...translatedEgress(scope, address),
    ]),
  ];
}

function forward(scope: RuleScope): string[] {
  const { isFamily } = scope.words;
  const { family, host } = scope;
  const guarded = family === 4 ? host.guardedDevices : (host.guardedIpv6 ?? []);
  const foreign = `${isFamily} meta mark & ${formatMark(host.marks.mask)} == 0 drop`;
  if (guarded === "all") return [...acceptBridged(scope), foreign];
  if (guarded.length === 0) return [];
  return [...acceptBridged(scope), `iifname { ${guarded.map((device) => `"${device}"`).join(", ")} } ${foreign}`];
}
