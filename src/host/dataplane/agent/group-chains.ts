/** Renders the chains of one group (groups.ts), to which the hooks lead. */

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

/** `scope`: one of {@link RuleScope.groups}. */
export function groupChains(scope: RuleScope): Chain[] {
  return [...scope.state.links.flatMap((link) => linkChains(scope, link)), ...addressChains(scope)];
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
    return [{ name: scope.chain("arrival_link", link.id), rules }];
  }
  return [
    { name: scope.chain("follow_link", link.id), rules: toOwner(scope, link) },
    ...(scope.follows(link)
      ? [{ name: scope.chain("hand_over_link", link.id), rules: handOver(scope, link) }, openingChain(scope, link)]
      : []),
    { name: scope.chain("return_link", link.id), rules: fromOwner(scope, link) },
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
export function sentChains(scope: RuleScope, address: AgentAddress): Chain[] {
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
  return rules.length === 0 ? [] : [{ name: scope.chain("sent", address.private), rules: [...first, ...rules] }];
}

function egressChains(scope: RuleScope, address: AgentAddress): Chain[] {
  const staying = stayingEgress(address);
  const rules = [...acceptAttached(scope), ...staying.map(({ name }) => `jump ${name}`), ...egress(scope, address)];
  return [...staying, { name: scope.chain("egress", address.private), rules }];
}
