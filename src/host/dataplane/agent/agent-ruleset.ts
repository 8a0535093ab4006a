/**
 * Renders the agent's nftables table from its desired state, as one transaction.
 *
 * This file defines the hooks; holder-rules.ts and owner-rules.ts define the decisions that are made there. A
 * transaction rewrites the changed chains, but it keeps the wanted sets and counters, so that nothing is lost that the kernel
 * has learnt (invariant D6). Followed packets are translated statelessly before connection tracking sees them, so no
 * NAT entry can outlive a remap and affect a later connection.
 */

import { familyOf, type IpAddress } from "../../../core/flow/address.ts";
import {
  type AgentAddress,
  type AgentState,
  hasSwitched,
  type Link,
  localEndOf,
  servedAtPeer,
} from "../../../core/node/state.ts";
import { decideErrors, errorsToClients, errorsToOwners, errorToSender, smallerPaths } from "../nft/icmp-errors.ts";
import { splitLongChain } from "../nft/long-chains.ts";
import { arrivedMark, formatMark, packetMark } from "../nft/mark.ts";
import {
  addressSets,
  affinityAddressSets,
  affinitySets,
  answeringOwnerSets,
  chainFor,
  channelDeviceName,
  clientShareSets,
  counterKinds,
  counterName,
  cuttingOwnerSets,
  definitionOf,
  drainingRelaySets,
  flippedSet,
  followSets,
  offerSets,
  ownerSets,
  revivedSet,
  setName,
  sharedAddressSets,
  tableName,
} from "../nft/names.ts";
import { stayingEgress } from "../nft/port-rules.ts";
import { withIpv6Chains } from "../nft/rule-family.ts";
import { objectsOf, renderUpdate, type TableObjects } from "../nft/table-update.ts";
import { visitChains, visitSets } from "../nft/visit-rules.ts";
import { acceptBridged, bridgeChains } from "./bridge-rules.ts";
import { dropStrayPackets } from "./channel-filter.ts";
import { vxlanPort } from "./channel-ports.ts";
import { clientChains, clientCounters, clientHooks, clientSets } from "./client-rules.ts";
import { awaitedFlip, edgeChains, oldPathCounters } from "./edge-rules.ts";
import { hiddenMarkChains } from "./hidden-marks.ts";
import { decisionChains, fromOwner, returnSources, toOwner } from "./holder-rules.ts";
import { guardHosted, guardSshServers } from "./hosted-rules.ts";
import { routeCopies } from "./masqueraded-rules.ts";
import { newFlowRules, offerChains } from "./new-flow-rules.ts";
import { candidatesOf, isDrainingRelay, shareOf } from "./new-flows.ts";
import { catchRefusals, offerSetName } from "./offer-rules.ts";
import { acceptOwnClients, onHostChains, stateOfForm, withoutHostRules } from "./on-host-rules.ts";
import { markOpeningAgain, openingChain, routeOpeningCopies } from "./opening-rules.ts";
import { decidesOthers, noteHolderProtocols, otherProtocolChains, toOtherProtocols } from "./other-protocols.ts";
import { learnTranslated, resendChains, tagOpened, translateKnown } from "./own-opens.ts";
import { catchProofs, countSuperseded, egress, neverOpen } from "./owner-rules.ts";
import { passedChains } from "./passed-rules.ts";
import { acceptAttached, acceptPassedOn } from "./passing-host.ts";
import {
  changePorts,
  clashChains,
  isShared,
  noteOwnOpens,
  refusalsToOwners,
  takeRefusals,
  trackRefusals,
} from "./port-clashes.ts";
import { catchAnswers, forwardAnswers } from "./proof-rules.ts";
import { takeReentered } from "./reentry-rules.ts";
import { relayOthers } from "./relay-rules.ts";
import { strictFilterChains } from "./reverse-paths.ts";
import { type AgentHost, type Chain, pureSyn, RuleScope, stateOfFamily } from "./rule-scope.ts";
import { answerCounters, countAnswers } from "./share-rules.ts";
import { noteAnswer, onlyDrainsSockets, returnReply, takeFollowed } from "./shortcuts.ts";
import { exemptions, trackingChain } from "./tracking-rules.ts";
import {
  afterTranslation,
  catchCut,
  handOver,
  routeSegments,
  translatedEgress,
  untrackSegments,
} from "./translated-rules.ts";
import {
  answerAsAsked,
  datagramChains,
  dropCutDatagrams,
  noteHeardDatagrams,
  noteOwnDatagrams,
  noteSentDatagrams,
  ownerDatagramChains,
  rememberAsked,
} from "./udp-rules.ts";
import { toUntracked, untrackedChains } from "./untracked-ports.ts";
import { visitScopes } from "./visit-scopes.ts";

export interface Ruleset {
  /** Commands of one nft transaction. */
  readonly text: string;
  readonly objects: TableObjects;
}

export function renderAgentRuleset(state: AgentState, host: AgentHost, present: TableObjects): Ruleset {
  const onHost = stateOfForm(state, "on-host");
  const hasOnHost = onHost.addresses.length + onHost.links.length > 0;
  const translated = scopesOf(
    stateOfForm(state, "translated"),
    hasOnHost ? { ...host, trackExternalOnly: false } : host,
  );
  const hosted = hasOnHost ? scopesOf(onHost, withoutHostRules(host)) : [];
  const chains = [...chainsOf(translated, state.links, ""), ...chainsOf(hosted, state.links, "on_host_")];
  const sets = new Map([...translated, ...hosted].flatMap((scope) => [...setsOf(scope), ...clientSets(scope)]));
  const visits = visitScopes([...translated, ...hosted]);
  for (const [name, definition] of visits.flatMap(visitSets)) sets.set(name, definition);
  const ofLinks = state.links.flatMap((link) => counterKinds.map((kind) => counterName(kind, link.id)));
  const counters = [
    ...ofLinks,
    ...answerCounters(state),
    ...oldPathCounters(state),
    ...[...translated, ...hosted].flatMap(clientCounters),
  ];
  const whole = new RuleScope(state, host);
  const ofHost = [
    ...guardSshServers(state.links),
    ...hiddenMarkChains(whole),
    ...strictFilterChains(whole),
    trackingChain(whole),
    ...visits.flatMap(visitChains),
  ];
  const content = { chains: [...chains, ...ofHost].flatMap(splitLongChain), sets, counters };
  return { text: renderUpdate(tableName, content, present), objects: objectsOf(content) };
}

function scopesOf(state: AgentState, host: AgentHost): RuleScope[] {
  const states = [stateOfFamily(state, 4) ?? state, stateOfFamily(state, 6) ?? []].flat();
  return states.map((ofFamily) => new RuleScope(ofFamily, host));
}

/** `links`: of both forms of addresses. `prefix`: of the names of the base chains. */
function chainsOf(scopes: readonly RuleScope[], links: readonly Link[], prefix: string): Chain[] {
  const [ipv4 = [], ipv6 = []] = scopes.map((scope) => allChains(scope, links, prefix));
  return withIpv6Chains(ipv4, ipv6);
}

function allChains(scope: RuleScope, links: readonly Link[], prefix: string): Chain[] {
  const ofFamily = links.filter(({ localPrivate }) => familyOf(localPrivate) === scope.family);
  return [
    ...baseChains(scope, vxlanGuard(scope, ofFamily)).map((chain) => ({ ...chain, name: `${prefix}${chain.name}` })),
    ...scope.state.links.flatMap((link) => linkChains(scope, link)),
    ...addressChains(scope),
    ...clientChains(scope),
  ];
}

function setsOf({ state, words }: RuleScope): Map<string, string> {
  const sets = new Map<string, string>();
  for (const address of state.addresses) {
    for (const kind of [
      ...addressSets,
      ...(isShared(address) ? sharedAddressSets : []),
      ...(isDrainingRelay(address) ? drainingRelaySets : []),
      ...(shareOf(address)?.graceMs === undefined ? [] : clientShareSets),
    ])
      sets.set(setName.ofAddress(kind.name, address.private), definitionOf(kind, words));
    for (const follow of address.follows)
      for (const kind of followSets) sets.set(setName.ofLink(kind.name, follow.link), definitionOf(kind, words));
    for (const follow of address.follows)
      if (follow.clientAffinityMs !== undefined)
        for (const kind of affinitySets) sets.set(setName.ofLink(kind.name, follow.link), definitionOf(kind, words));
    for (const kind of decidesOthers(address) ? affinityAddressSets : [])
      sets.set(setName.ofAddress(kind.name, address.private), definitionOf(kind, words));
    for (const candidate of candidatesOf(address))
      for (const kind of offerSets) sets.set(offerSetName(kind.name, address, candidate), definitionOf(kind, words));
    const awaited = awaitedFlip(address);
    if (awaited !== undefined) sets.set(setName.ofLink(flippedSet.name, awaited), definitionOf(flippedSet, words));
    if (hasSwitched(address.egress) || address.egress.kind === "relayed")
      for (const kind of [...ownerSets, ...(address.cuts ? cuttingOwnerSets : [])])
        sets.set(setName.ofLink(kind.name, address.egress.link), definitionOf(kind, words));
  }
  for (const link of state.links) {
    if (link.ownerDead) sets.set(setName.ofLink(revivedSet.name, link.id), definitionOf(revivedSet, words));
    if (!link.ownerEnd || link.returnPath !== "direct") continue;
    for (const kind of answeringOwnerSets) sets.set(setName.ofLink(kind.name, link.id), definitionOf(kind, words));
  }
  return sets;
}

/** Omits base chains without rules, because every hook adds cost to each packet of the host. */
function baseChains(scope: RuleScope, first: readonly string[]): Chain[] {
  const sharesChains = onlyDrainsSockets(scope);
  const chains: Chain[] = [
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
      rules: scope.state.addresses.flatMap((address) => [
        ...changePorts(scope, address),
        ...translateKnown(scope, address),
      ]),
    },
    {
      name: "prerouting_unserved",
      hook: "type nat hook prerouting priority dstnat + 10",
      rules: scope.state.addresses.flatMap((address) => newFlowRules(scope, address, "translated")),
    },
    ...afterTranslation(scope),
    ...bridgeChains(scope),
    ...onHostChains(scope),
    ...edgeChains(scope),
    catchAnswers(scope),
    countAnswers(scope),
    ...clientHooks(scope),
    {
      name: "postrouting_own",
      hook: "type filter hook postrouting priority srcnat + 15",
      rules: sharesChains ? [] : toSent(scope),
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
    ...passedChains(scope, sharesChains ? sendingAddresses(scope) : []),
  ];
  return chains.filter(({ rules }) => rules.length > 0);
}

/** The chains for arriving packets that connection tracking has seen. */
function afterTracking(scope: RuleScope): Chain[] {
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

function prerouting(scope: RuleScope): string[] {
  const { saddr, daddr } = scope.words;
  const { state } = scope;
  const external = scope.outsideFabric(saddr);
  const deciding = state.addresses.filter((address) => address.follows.length > 0);
  return [
    ...forwardAnswers(scope),
    ...state.links
      .filter((link) => link.ownerEnd)
      .flatMap((link) => {
        const arrives = `${daddr} ${link.localPrivate} ${external} ${scope.fromPeer(link)}`;
        return [...takeFollowed(scope, link, arrives), `${arrives} goto ${chainFor.arrival(link.id)}`];
      }),
    ...state.links
      .filter((link) => !link.ownerEnd)
      .flatMap((link) => [
        // The owner may pass connections to containers of this host. Those packets are no return traffic.
        ...(link.kind === "direct" ? acceptAttached(scope, `${saddr} ${link.peerPrivate} `) : []),
        `${saddr} ${servedAtPeer(link)} ${scope.outsideFabric(daddr)} ${scope.fromPeer(link)} goto ${chainFor.returned(link.id)}`,
        `${saddr} ${state.probeSource} ${daddr} ${link.localPrivate} tcp dport ${link.id} goto ${chainFor.follow(link.id)}`,
      ]),
    ...dropStrayPackets(scope),
    ...takeReentered(scope),
    ...state.addresses.flatMap((address) => trackRefusals(scope, address)),
    ...deciding.flatMap((address) => newFlowRules(scope, address, "first")),
    ...deciding.map((a) => `${daddr} ${a.private} ${external} meta l4proto tcp goto ${chainFor.decide(a.private)}`),
    ...deciding.map((a) => `${daddr} ${a.private} ${external} meta l4proto udp goto ${chainFor.datagram(a.private)}`),
    // Only the rules from here on meet packets from within the fabric.
    ...exemptions(scope, "dport"),
    ...deciding.flatMap(decideErrors),
    ...deciding.flatMap((address) => toOtherProtocols(scope, address)),
  ];
}

/** Accepts the packets of a tunnel only from its peer, because VXLAN itself does not check the outer source address. */
function vxlanGuard(scope: RuleScope, links: readonly Link[]): string[] {
  const { saddr, daddr } = scope.words;
  const vxlan = links.filter((link) => link.kind === "vxlan");
  if (vxlan.length === 0) return [];
  const known = vxlan.map(
    (link) =>
      `udp dport ${vxlanPort} ${saddr} ${link.peerPrivate} ${daddr} ${localEndOf(link)} @th,96,24 ${link.id} notrack accept`,
  );
  return [...known, `udp dport ${vxlanPort} drop`];
}

/**
 * Clears the mark of packets that enter a tunnel, after they have been routed. The outer packet would inherit the mark,
 * and be routed into the tunnel again.
 */
function tunnelsUnmarked(scope: RuleScope): string[] {
  return scope.state.links
    .filter((link) => link.kind !== "direct")
    .map((link) => `oifname "${channelDeviceName(link)}" ${scope.setMark(0)}`);
}

function linkChains(scope: RuleScope, link: Link): Chain[] {
  const { saddr } = scope.words;
  if (link.ownerEnd) {
    const rules = [
      scope.setMark(arrivedMark(scope.host.marks)),
      `${saddr} ${scope.state.probeSource} notrack accept`,
      ...dropCutDatagrams(scope, link.id),
      `counter name ${counterName("followed", link.id)} accept`,
    ];
    return [{ name: chainFor.arrival(link.id), rules }];
  }
  return [
    { name: chainFor.follow(link.id), rules: toOwner(scope, link) },
    ...(scope.follows(link)
      ? [{ name: chainFor.handOver(link.id), rules: handOver(scope, link) }, openingChain(scope, link)]
      : []),
    { name: chainFor.returned(link.id), rules: fromOwner(scope, link) },
    errorToSender(scope, link.id),
  ];
}

function addressChains(scope: RuleScope): Chain[] {
  return scope.state.addresses.flatMap((address) => [
    ...(address.follows.length === 0 ? [] : [...decisionChains(scope, address), ...errorsToOwners(scope, address)]),
    ...clashChains(scope, address),
    ...sentChains(scope, address),
    ...resendChains(scope, address),
    ...untrackedChains(scope, address, noteHeardDatagrams(scope, address)),
    ...offerChains(scope, address),
    ...otherProtocolChains(scope, address),
    ...datagramChains(scope, address),
    ...ownerDatagramChains(scope, address),
    ...(address.egress.kind === "normal" ? [] : egressChains(scope, address)),
  ]);
}

/** Leads to {@link sentChains}. Return traffic has the private address by now, and is recognised by its mark. */
function toSent(scope: RuleScope): string[] {
  const { saddr, daddr } = scope.words;
  const returned = scope.state.links
    .filter((link) => !link.ownerEnd)
    .map((link) => `${scope.hasMark(packetMark(scope.host.marks, "returned", link.id))} accept`);
  const own = sendingAddresses(scope).map(
    (address) => `${saddr} ${address} ${scope.outsideFabric(daddr)} goto ${chainFor.sent(address)}`,
  );
  return own.length === 0 ? [] : [...returned, ...own];
}

/** The private addresses that have {@link sentChains}. */
function sendingAddresses(scope: RuleScope): IpAddress[] {
  return scope.state.addresses.filter((address) => sentChains(scope, address).length > 0).map((own) => own.private);
}

/** External packets that this host or its containers send from the address, as they leave. */
function sentChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const rules = [
    ...learnTranslated(scope, address),
    ...tagOpened(scope, address),
    ...noteSentDatagrams(scope, address),
    ...noteOwnOpens(scope, address),
    ...noteOwnDatagrams(scope, address),
  ];
  // Nearly all packets. None of the other rules concerns them.
  const served = "meta l4proto tcp ct direction reply accept";
  const first = [served, ...acceptPassedOn(scope), ...noteAnswer(scope, address)];
  return rules.length === 0 ? [] : [{ name: chainFor.sent(address.private), rules: [...first, ...rules] }];
}

function egressChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const staying = stayingEgress(address);
  const rules = [...acceptAttached(scope), ...staying.map(({ name }) => `jump ${name}`), ...egress(scope, address)];
  return [...staying, { name: chainFor.egress(address.private), rules }];
}

function tracked(scope: RuleScope): string[] {
  const { saddr, daddr } = scope.words;
  const { state } = scope;
  const owners = state.links.filter((link) => link.ownerEnd);
  const noOpen = owners.map((link) => link.localPrivate).filter((address, i, all) => all.indexOf(address) === i);
  const arrived = scope.hasMark(arrivedMark(scope.host.marks));
  return [
    ...markOpeningAgain(scope),
    ...catchCut(scope),
    // Nearly all packets from a channel. None of the other rules concerns them.
    ...(owners.length === 0
      ? []
      : [`tcp flags & (syn | rst) == 0 ${arrived} accept`, `meta l4proto udp ${arrived} ct state != untracked accept`]),
    ...toUntracked(scope),
    ...state.addresses.flatMap((address) => takeRefusals(scope, address)),
    ...state.addresses.flatMap((address) => countSuperseded(scope, address)),
    ...noOpen.flatMap((address) => neverOpen(scope, address)),
    ...state.addresses.flatMap((address) => [
      ...(address.follows.length === 0
        ? []
        : [
            `${daddr} ${address.private} ${scope.outsideFabric(saddr)} meta l4proto tcp goto ${chainFor.unknown(address.private)}`,
            `${daddr} ${address.private} ${scope.outsideFabric(saddr)} meta l4proto udp goto ${chainFor.unknownDatagram(address.private)}`,
          ]),
      ...relayOthers(scope, address),
    ]),
  ];
}

function outputRoute(scope: RuleScope): string[] {
  const { saddr, daddr, icmp } = scope.words;
  const { state } = scope;
  const external = ({ private: own }: AgentAddress) => `${saddr} ${own} ${scope.outsideFabric(daddr)}`;
  const toEgress = ({ private: own }: AgentAddress) => `goto ${chainFor.egress(own)}`;
  return [
    ...catchCut(scope),
    ...routeSegments(scope),
    ...routeCopies(scope),
    ...routeOpeningCopies(scope),
    ...acceptOwnClients(scope, "output"),
    ...state.addresses.flatMap((address) => returnReply(scope, address)),
    // Nearly all other packets of old connections. None of the next rules concerns them.
    ...state.addresses
      .filter(({ egress, holdOpens }) => egress.kind !== "normal" && !holdOpens)
      .map((address) => `${external(address)} ct state established ${toEgress(address)}`),
    ...state.links
      .filter((link) => link.ownerEnd)
      .flatMap((link) => {
        const mark = scope.setMark(packetMark(scope.host.marks, "egress", link.id));
        const answer = `${saddr} ${link.localPrivate} ${daddr} ${state.probeSource}`;
        const proof = `${answer} tcp sport ${link.id}`;
        return [
          link.returnPath === "direct" ? `${proof} accept` : `${proof} ${mark} accept`,
          `${answer} ${icmp} type echo-reply ${icmp} id ${link.id} ${mark} accept`,
        ];
      }),
    ...state.addresses.flatMap((address) => refusalsToOwners(scope, address)),
    ...state.addresses.flatMap((address) => [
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
