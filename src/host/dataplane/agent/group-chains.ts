/** Renders the chains of one group (groups.ts), to which the hooks lead. */

import type { AgentAddress, Link } from "../../../core/node/state.ts";
import { errorsToOwners } from "../nft/icmp-errors.ts";
import { arrivedMark } from "../nft/mark.ts";
import { counterName } from "../nft/names.ts";
import { acceptPassedAnswers } from "./container-clients.ts";
import { decisionChains, returnChains, toOwner } from "./holder-rules.ts";
import { offerChains, unservedChain } from "./new-flow-rules.ts";
import { ownClientChains } from "./on-host-rules.ts";
import { openingChain } from "./opening-rules.ts";
import { otherProtocolChains } from "./other-protocols.ts";
import { learnTranslated, resendChains, tagOpened } from "./own-opens.ts";
import { egressChains } from "./owner-rules.ts";
import { acceptPassedOn } from "./passing-host.ts";
import { clashChains, noteOwnOpens } from "./port-clashes.ts";
import { probeChain } from "./proof-rules.ts";
import type { Chain, RuleScope } from "./rule-scope.ts";
import { noteAnswer } from "./shortcuts.ts";
import { handOver } from "./translated-rules.ts";
import {
  datagramChains,
  dropCutDatagrams,
  noteHeardDatagrams,
  noteOwnDatagrams,
  noteSentDatagrams,
} from "./udp-rules.ts";
import { untrackedChains } from "./untracked-ports.ts";

/** `scope`: one of {@link RuleScope.groups}. */
export function groupChains(scope: RuleScope): Chain[] {
  return [...scope.state.links.flatMap((link) => linkChains(scope, link)), ...addressChains(scope)];
}

function linkChains(scope: RuleScope, link: Link): Chain[] {
  const { saddr, daddr } = scope.words;
  if (link.ownerEnd) {
    const rules = [
      scope.setMark(arrivedMark(scope.host.marks)),
      `${saddr} ${scope.state.probeSource} notrack accept`,
      ...dropCutDatagrams(scope, link.id),
      `${scope.count(counterName("followed", link.id), daddr)} accept`,
      "accept",
    ];
    return [{ name: scope.chain("arrival_link", link.id), rules }, probeChain(scope, link)];
  }
  return [
    { name: scope.chain("follow_link", link.id), rules: toOwner(scope, link) },
    ...(scope.follows(link)
      ? [
          { name: scope.chain("hand_over_link", link.id), rules: handOver(scope, link) },
          openingChain(scope, link),
          unservedChain(scope, link),
          ...ownClientChains(scope, link),
        ]
      : []),
    ...returnChains(scope, link),
    probeChain(scope, link),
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
    ...egressChains(scope, address),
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
  const first = [
    served,
    ...acceptPassedOn(scope),
    ...acceptPassedAnswers(scope, address),
    ...noteAnswer(scope, address),
  ];
  return rules.length === 0
    ? []
    : [{ name: scope.chain("sent", address.private), rules: [...first, ...rules, "accept"] }];
}
