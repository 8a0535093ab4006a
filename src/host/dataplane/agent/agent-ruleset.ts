/**
 * Renders the agent's nftables table from its desired state.
 *
 * This file defines the hooks, and group-chains.ts the chains to which they lead. A
 * transaction rewrites the changed chains, but it keeps the wanted sets and counters, so that nothing is lost that the kernel
 * has learnt (invariant D6). Followed packets are translated statelessly before connection tracking sees them, so no
 * NAT entry can outlive a remap and affect a later connection.
 */

import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import { type AgentAddress, type AgentState, type Link, localEndOf } from "../../../core/node/state.ts";
import { attemptChains, attemptSetDefinitions } from "../nft/attempt-rules.ts";
import { type HookChain, listed, type Rule } from "../nft/hook-chains.ts";
import { decideErrors, errorChains, errorsToClients, smallerPaths } from "../nft/icmp-errors.ts";
import { arrivedMark, formatMark } from "../nft/mark.ts";
import { when } from "../nft/matches.ts";
import { balancedCounter, channelDeviceName, deviceKey } from "../nft/names.ts";
import { oneOf } from "../nft/one-of.ts";
import { withIpv6Chains } from "../nft/rule-family.ts";
import type { TableContent } from "../nft/table-update.ts";
import type { AgentHost } from "./agent-host.ts";
import { answerAsAsked, answerChains, answerSets, rememberAsked } from "./answer-rules.ts";
import { attemptScopes } from "./attempt-scopes.ts";
import { acceptBridged, bridgeChains } from "./bridge-rules.ts";
import { dropStrayPackets } from "./channel-filter.ts";
import { vxlanPort } from "./channel-ports.ts";
import { edgeChains } from "./edge-rules.ts";
import { groupChains, sentChains } from "./group-chains.ts";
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
import { acceptAttached, mayTranslate } from "./passing-host.ts";
import { poolContent } from "./pool-members.ts";
import { changePorts, clashingSets, refusalsToOwners, takeRefusals, trackRefusals } from "./port-clashes.ts";
import { markProbes } from "./probe-marks.ts";
import { catchAnswers, forwardAnswers, routeAnswers } from "./proof-rules.ts";
import { recallContent } from "./recalled-links.ts";
import { takeReentered } from "./reentry-rules.ts";
import { relayOthers } from "./relay-rules.ts";
import { strictFilterChains } from "./reverse-paths.ts";
import { type Chain, pureSyn, RuleScope, stateOfFamily } from "./rule-scope.ts";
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
  // A source needs these only after its switch, which would have to wait for them.
  const recall = recallContent(parts.filter((part) => mayTranslate(part) && part.state.links.length > 0));
  return {
    ...rules,
    chains: [...rules.chains, ...recall.chains],
    counters: when(scope.ownedLinks.length > 0, balancedCounter),
    sets: new Map([
      ...pools.sets,
      ...rules.sets,
      ...recall.sets,
      ...parts.flatMap(clashingSets),
      ...parts.flatMap(answerSets),
      ...attempts.flatMap(attemptSetDefinitions),
    ]),
    elements: new Map([...pools.elements, ...(rules.elements ?? [])]),
  };
}

/** `links`: of both forms of addresses. `prefix`: of the names of the base chains. */
function chainsOf(scopes: readonly RuleScope[], links: readonly Link[], prefix: string): HookChain[] {
  const [ipv4 = [], ipv6 = []] = scopes.map((scope) => {
    const ofFamily = links.filter(({ localPrivate }) => familyOf(localPrivate) === scope.family);
    const hooks = baseChains(scope, vxlanGuard(scope, ofFamily));
    return hooks.map((chain) => ({ ...chain, name: `${prefix}${chain.name}` }));
  });
  const others = scopes.flatMap((scope) => [
    ...scope.groups.flatMap(groupChains),
    ...answerChains(scope),
    ...errorChains(scope),
  ]);
  return [...withIpv6Chains(ipv4, ipv6), ...others];
}

/** Omits base chains without rules, because every hook adds cost to each packet of the host. */
function baseChains(scope: RuleScope, first: readonly Rule[]): HookChain[] {
  const { saddr, daddr } = scope.words;
  const sending = sendingAddresses(scope);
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
      rules: [...markProbes(scope), ...errorsToClients(scope), ...returnSources(scope)],
    },
    {
      name: "postrouting_known",
      hook: "type nat hook postrouting priority srcnat - 10",
      rules: [...changePorts(scope), ...translateKnown(scope)],
    },
    {
      name: "prerouting_unserved",
      hook: "type nat hook prerouting priority dstnat + 10",
      rules: scope.byAddress(
        "new",
        daddr,
        scope.state.addresses,
        (address) => newFlowRules(scope, address, "translated"),
        `${pureSyn} ${scope.outsideFabric(saddr)}`,
      ),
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

/** The addresses that have a chain for sent packets. */
function sendingAddresses(scope: RuleScope): IpAddress[] {
  return scope.groups.flatMap((group) => {
    const sender = group.state.addresses.find((address) => sentChains(group, address).length > 0);
    return (sender && scope.grouping.groupOf.get(sender.private)?.members) ?? [];
  });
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
  const { saddr, daddr, icmp } = scope.words;
  const { state, heldLinks, ownedLinks } = scope;
  const external = scope.outsideFabric(saddr);
  const deciding = state.addresses.filter((address) => address.follows.length > 0);
  const directPeers = heldLinks.flatMap((link) => (link.kind === "direct" ? link.peerPrivate : []));
  const arrive = (link: Link): string[] => [
    ...takeFollowed(scope, link, scope.fromPeer(link)),
    `${scope.fromPeer(link)} goto ${scope.chain("arrival_link", link.id)}`,
  ];
  const giveBack = (link: Link): string => `${scope.fromPeer(link)} goto ${scope.chain("return_link", link.id)}`;
  const prove = ({ id }: Link): string =>
    `${daddr} . tcp dport ${scope.table("own_proofs", id)} goto ${scope.chain("follow_link", id)}`;
  const decide = (address: AgentAddress): string[] => [
    ...newFlowRules(scope, address, "first"),
    `meta l4proto tcp goto ${scope.chain("decide", address.private)}`,
    `meta l4proto udp goto ${scope.chain("udp", address.private)}`,
  ];
  return [
    ...forwardAnswers(scope),
    ...scope.byLink("arrived", scope.ownKey(daddr), ownedLinks, arrive, external),
    // The owner may pass connections to containers of this host. Those packets are no return traffic.
    ...scope.listed("attached", directPeers, (peers) => acceptAttached(scope, `${saddr} ${peers} `)),
    ...scope.byLink("returned", scope.servedKey(saddr), heldLinks, giveBack, scope.outsideFabric(daddr)),
    ...scope.byLink("proofs", scope.ownKey(daddr), heldLinks, prove, `${saddr} ${state.probeSource}`),
    ...dropStrayPackets(scope),
    ...takeReentered(scope),
    ...scope.byAddress(
      "refusals",
      daddr,
      state.addresses,
      (address) => trackRefusals(scope, address),
      `meta l4proto ${icmp}`,
    ),
    ...scope.byAddress("decide", daddr, deciding, decide, external),
    // Only the rules from here on meet packets from within the fabric.
    ...exemptions(scope, "dport"),
    ...decideErrors(scope),
    ...toOtherProtocols(scope),
  ];
}

/**
 * Accepts the packets of a tunnel only from its peer, because VXLAN itself does not check the outer source address. The kernel
 * drops a packet whose identifier no tunnel has.
 */
function vxlanGuard(scope: RuleScope, links: readonly Link[]): Rule[] {
  const { saddr, daddr, addressType } = scope.words;
  const vxlan = links.filter((link) => link.kind === "vxlan");
  if (vxlan.length === 0) return [];
  const known = [...Map.groupBy(vxlan, ({ peer }) => peer)].flatMap(([peer, own]) => {
    const ends = own.map((link) => `${link.peerPrivate} . ${localEndOf(link)}`);
    // A packet can miss an anonymous set while a transaction replaces it. It must not be dropped then.
    const foreign = vxlan.flatMap((link) => (link.peer === peer ? [] : link.id)).sort((a, b) => a - b);
    return listed(`tunnels_${deviceKey(peer)}`, `${addressType} . ${addressType}`, ends, (set) => {
      const isFromPeer = `udp dport ${vxlanPort} ${saddr} . ${daddr} ${set}`;
      return [
        ...when(foreign.length > 0, `${isFromPeer} @th,96,24 ${oneOf(foreign)} drop`),
        `${isFromPeer} notrack accept`,
      ];
    });
  });
  return [...known, `udp dport ${vxlanPort} drop`];
}

/**
 * Clears the mark of packets that enter a tunnel, after they have been routed. The outer packet would inherit the mark,
 * and be routed into the tunnel again.
 */
function tunnelsUnmarked(scope: RuleScope): Rule[] {
  const tunnels = scope.state.links.filter((link) => link.kind !== "direct");
  const devices = tunnels.map((link) => `"${channelDeviceName(link)}"`);
  return listed("devices", "ifname", devices, (set) => [`oifname ${set} ${scope.setMark(0)}`]);
}

/** Leads to the chains for sent packets. Return traffic has the private address by now, and is recognised by its mark. */
function toSent(scope: RuleScope, sending: readonly IpAddress[]): Rule[] {
  const { saddr, daddr } = scope.words;
  const { field, type, keyOf } = scope.markKey("returned");
  const returned = listed("returned", type, scope.heldLinks.map(keyOf), (marks) => [`${field} ${marks} accept`]);
  const addresses = sending.flatMap((own) => scope.addressesAt(own));
  const toChain = (address: AgentAddress): string => `goto ${scope.chain("sent", address.private)}`;
  const own = scope.byAddress("sent", saddr, addresses, toChain, scope.outsideFabric(daddr));
  return own.length === 0 ? [] : [...returned, ...own];
}

function tracked(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  const { addresses } = scope.state;
  const owners = scope.ownedLinks;
  const firstOwners = [...Map.groupBy(owners, (link) => link.localPrivate).values()].flatMap(([first]) => first ?? []);
  const arrived = scope.hasMark(arrivedMark(scope.host.marks));
  const ending = (address: AgentAddress): string[] => [
    ...takeRefusals(scope, address),
    ...countSuperseded(scope, address),
  ];
  const unknown = (address: AgentAddress): string[] => [
    ...when(
      address.follows.length > 0,
      `meta l4proto tcp goto ${scope.chain("unknown", address.private)}`,
      `meta l4proto udp goto ${scope.chain("udp_unknown", address.private)}`,
    ),
    ...relayOthers(scope, address),
  ];
  return [
    ...markOpeningAgain(scope),
    ...catchCut(scope),
    // Nearly all packets from a channel. None of the other rules concerns them.
    ...(owners.length === 0
      ? []
      : [`tcp flags & (syn | rst) == 0 ${arrived} accept`, `meta l4proto udp ${arrived} ct state != untracked accept`]),
    ...toUntracked(scope),
    ...scope.byAddress("ending", daddr, addresses, ending),
    ...scope.byLink(
      "opening",
      scope.ownKey(daddr),
      firstOwners,
      (link) => neverOpen(scope, link.localPrivate),
      arrived,
    ),
    ...scope.byAddress("unknown", daddr, addresses, unknown, scope.outsideFabric(saddr)),
  ];
}

function outputRoute(scope: RuleScope): Rule[] {
  const { saddr, daddr } = scope.words;
  const { addresses } = scope.state;
  const external = scope.outsideFabric(daddr);
  const toEgress = ({ private: own }: AgentAddress): string => `goto ${scope.chain("egress", own)}`;
  const established = (address: AgentAddress): string[] => [
    ...returnReply(scope, address),
    // Nearly all other packets of old connections. None of the next rules concerns them.
    ...when(address.egress.kind !== "normal" && !address.holdOpens, `ct state established ${toEgress(address)}`),
  ];
  const others = (address: AgentAddress): string[] => [
    ...when(address.holdOpens, `${pureSyn}${scope.exceptControl} drop`),
    ...when(address.egress.kind !== "normal", toEgress(address)),
  ];
  return [
    ...catchCut(scope),
    ...routeSegments(scope),
    ...routeCopies(scope),
    ...routeOpeningCopies(scope),
    ...acceptOwnClients(scope, "output"),
    ...scope.byAddress("established", saddr, addresses, established, external),
    ...routeAnswers(scope),
    ...refusalsToOwners(scope),
    ...scope.byAddress("others", saddr, addresses, others, external),
    ...translatedEgress(scope),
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
