/**
 * Decides whether a host may be switched off, and whether it is in service (SPEC V12, V13). The commands, their dry runs, the
 * status, the console and the API ask here, for pairs and for clusters. A new reason is an entry in one of the two lists.
 */

import { type IgnorableCause, isIgnorable, type Reason, type Verdict } from "../api/maintenance.ts";
import { clientsNotice, ownClientsNotice } from "./client-texts.ts";
import { hookNotice, vanishedNotice } from "./drain-news.ts";
import type { HostFacts } from "./facts.ts";
import { keptShardsNotice, offlineNotice, otherServersNotice, outageNotice } from "./notices.ts";
import {
  drained,
  failedChecks,
  failedHandover,
  failingClients,
  inUse,
  leavingShards,
  neededForMajority,
  notYetStandby,
  offline,
  offlineHolders,
  ofOwnClients,
  ownMover,
  peersMover,
  pendingClients,
  remoteFloating,
  servesOverlooked,
  stoppedControlServices,
  stoppedServers,
} from "./reasons.ts";
import { returningClients } from "./returning-clients.ts";

interface Question {
  /** The most urgent one first. */
  readonly reasons: readonly ((facts: HostFacts) => readonly Reason[])[];
  readonly notices: readonly ((facts: HostFacts) => readonly string[])[];
}

const switchOff: Question = {
  reasons: [
    failingClients,
    remoteFloating,
    neededForMajority,
    failedHandover,
    peersMover,
    failedChecks,
    offlineHolders,
    inUse,
    servesOverlooked,
    pendingClients,
    returningClients,
    leavingShards,
  ],
  notices: [
    outageNotice,
    keptShardsNotice,
    offlineNotice,
    clientsNotice,
    hookNotice,
    vanishedNotice,
    otherServersNotice,
  ],
};

const service: Question = {
  reasons: [
    ofOwnClients(failingClients),
    offline,
    stoppedServers,
    stoppedControlServices,
    ownMover,
    failedChecks,
    drained,
    notYetStandby,
    ofOwnClients(pendingClients),
  ],
  notices: [ownClientsNotice],
};

export function mayBeSwitchedOff(facts: HostFacts, ignored: readonly IgnorableCause[] = []): Verdict {
  return answer(switchOff, facts, ignored);
}

export function isInService(facts: HostFacts, ignored: readonly IgnorableCause[] = []): Verdict {
  return answer(service, facts, ignored);
}

/** The first reason that calls for this action. */
export function reasonTo(action: Reason["action"], { reasons }: Verdict): Reason | undefined {
  return reasons.find((reason) => reason.action === action);
}

function answer(question: Question, facts: HostFacts, ignored: readonly string[]): Verdict {
  const all = question.reasons.flatMap((find) => find(facts));
  const isIgnored = ({ cause }: Reason): boolean => ignored.includes(cause);
  return {
    reasons: all.filter((reason) => !isIgnored(reason)).map(withOverride),
    notices: [
      ...question.notices.flatMap((find) => find(facts)),
      ...all.filter(isIgnored).map(({ text }) => `Ignored: ${text}.`),
    ],
    ...(facts.clients?.length && { clients: facts.clients }),
  };
}

const overrideOf = ({ cause }: Reason): string => `. To go on anyway: --ignore ${cause}`;

/** What to do about a reason, for a reader that runs no drain or resume. */
export function remedyOf(reason: Reason): string {
  return reason.next.replace(overrideOf(reason), "");
}

function withOverride(reason: Reason): Reason {
  const { cause, next } = reason;
  return isIgnorable(cause) ? { ...reason, next: next + overrideOf(reason) } : reason;
}
