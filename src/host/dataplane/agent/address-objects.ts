/** Renders the chains, sets and counters that belong to one private address and its links. No other address changes them. */

import type { IpAddress } from "../../../core/flow/address.ts";
import { type AgentAddress, hasSwitched, hostAddressOf, type Link, localEndOf } from "../../../core/node/state.ts";
import { errorsToOwners, errorToSender } from "../nft/icmp-errors.ts";
import { arrivedMark } from "../nft/mark.ts";
import type { Memo } from "../nft/memo.ts";
import {
  addressSets,
  affinityAddressSets,
  affinitySets,
  answeringOwnerSets,
  chainFor,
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
} from "../nft/names.ts";
import { stayingEgress } from "../nft/port-rules.ts";
import { awaitedFlip, oldPathCounters } from "./edge-rules.ts";
import { decisionChains, fromOwner, toOwner } from "./holder-rules.ts";
import { offerChains } from "./new-flow-rules.ts";
import { candidatesOf, isDrainingRelay, shareOf } from "./new-flows.ts";
import { offerSetName } from "./offer-rules.ts";
import { openingChain } from "./opening-rules.ts";
import { decidesOthers, otherProtocolChains } from "./other-protocols.ts";
import { learnTranslated, resendChains, tagOpened } from "./own-opens.ts";
import { egress } from "./owner-rules.ts";
import { acceptAttached, acceptPassedOn } from "./passing-host.ts";
import { clashChains, isShared, noteOwnOpens } from "./port-clashes.ts";
import { type Chain, RuleScope } from "./rule-scope.ts";
import { answerCounters } from "./share-rules.ts";
import { noteAnswer } from "./shortcuts.ts";
import { handOver } from "./translated-rules.ts";
import {
  datagramChains,
  dropCutDatagrams,
  noteHeardDatagrams,
  noteOwnDatagrams,
  noteSentDatagrams,
  ownerDatagramChains,
} from "./udp-rules.ts";
import { untrackedChains } from "./untracked-ports.ts";

export interface AddressObjects {
  readonly private: IpAddress;
  readonly chains: readonly Chain[];
  readonly sets: readonly (readonly [name: string, definition: string])[];
  readonly counters: readonly string[];
  /** Whether it has a chain for the packets that this host sends from it. */
  readonly notesSent: boolean;
}

/** Each address is rendered from a state and a host that have nothing of the others. So those are all that the memo must compare. */
export function addressObjects(scope: RuleScope, memo: Memo<AddressObjects>): AddressObjects[] {
  const { state, host } = scope;
  const { fabric, probeSource } = state;
  const linksAt = Map.groupBy(state.links, ({ localPrivate }) => localPrivate);
  const { deviceOf, lastingWatches: _, ...common } = host;
  // Any channel can bring untracked packets.
  const shared = { ...common, othersUntrack: host.othersUntrack === true || state.links.length > 0 };
  const sharedKey = asKey([fabric, probeSource, shared]);
  return [...new Set([...linksAt.keys(), ...state.addresses.map((address) => address.private)])].map((own) => {
    const addresses = scope.addressesAt(own);
    const links = linksAt.get(own) ?? [];
    const devices = [...addresses.map(hostAddressOf), ...links.map(localEndOf)].flatMap((end) => {
      const device = deviceOf.get(end);
      return device === undefined ? [] : [[end, device] as const];
    });
    return memo.get(`${asKey([addresses, links, devices])}${sharedKey}`, () => {
      const alone = { fabric, probeSource, addresses, links, barriers: [] };
      return objectsAt(own, new RuleScope(alone, { ...shared, deviceOf: new Map(devices) }));
    });
  });
}

function asKey(value: unknown): string {
  return JSON.stringify(value, (_, part) =>
    typeof part === "bigint" ? `${part}` : part instanceof Map ? [...part] : part,
  );
}

function objectsAt(own: IpAddress, scope: RuleScope): AddressObjects {
  const { state } = scope;
  const chains = [...state.links.flatMap((link) => linkChains(scope, link)), ...addressChains(scope)];
  const ofLinks = state.links.flatMap((link) => counterKinds.map((kind) => counterName(kind, link.id)));
  return {
    private: own,
    chains,
    sets: [...setsOf(scope)],
    counters: [...ofLinks, ...answerCounters(state), ...oldPathCounters(state)],
    notesSent: chains.some(({ name }) => name === chainFor.sent(own)),
  };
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
