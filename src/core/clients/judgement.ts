/**
 * Compares how the new host of an address answers its clients with how the old host did (SPEC V30). Drains, resumes and the
 * status ask here, in pairs and in clusters. test/simulation/clients measures how often these thresholds err.
 */

import type { ClientEvidence, PortFailures } from "../api/maintenance.ts";
import { type Port, partsOfPort, sortedPorts } from "../flow/port.ts";
import { includesPort, type PortRange } from "../flow/port-range.ts";
import { type AttemptCounts, type PortCounts, type SenderCount, sumOf } from "./attempts.ts";
import { type Baseline, type PortBaseline, stagesMs } from "./baseline.ts";
import { chanceOfAtLeast, chanceOfAtMost } from "./binomial.ts";

export const failingOutcomes = ["at-source", "refused", "unanswered"] as const;
export type FailingOutcome = (typeof failingOutcomes)[number];
/** The first one that a port has decides. `tolerated`: attempts fail, but too few of the clients' to undo a move. */
export const portOutcomes = [...failingOutcomes, "pending", "tolerated"] as const;
export const plainOutcomes = ["pending", "served", "unproven", "none", "unknown"] as const;

export interface PortFinding extends PortFailures {
  readonly outcome: (typeof portOutcomes)[number];
}

export interface Judgement extends Pick<ClientEvidence, "counts"> {
  readonly findings: readonly PortFinding[];
  /** The outcome if no finding decides. */
  readonly otherwise: (typeof plainOutcomes)[number];
}

export type ClientOutcome = Omit<ClientEvidence, "address" | "target">;

/** No outcome is pending for longer than this after the move. */
export const pendingMaxMs: number = stagesMs.judged;

/** A port fails if this share of its attempts does, beyond the old host's share. */
const failingShare = 1 / 3;
/** A healthy host may fail this share. */
const toleratedShare = 0.1;
/** How long failures must last. A server may restart, bind the address late, or have a single client that tries again. */
const lastingMs = { usual: 2_500, withoutListener: 5_000, singleAttempt: 5_000 } as const;
/** How unlikely counts must be at a healthy host: while more may come, when the wait has ended, and if a flood or a slight fall makes them doubtful. */
const chances = { early: 0.0011, late: 0.05, doubtful: 0.0001 } as const;
/** Fewer unknown senders may be one scanner. */
const strangersMin = 3;
/** The answers have fallen if they are below this share of the old host's rate. */
const fallenShare = 0.6;
const floodFactor = 3;
/** The service is confirmed if a host that answers only this share would hardly show such counts. That takes seven answers. */
const brokenHost = { answeredShare: 0.25, chance: 0.0001 } as const;
const namedSendersMax = 3;

export const isFailing = (outcome: string): outcome is FailingOutcome =>
  failingOutcomes.some((failing) => failing === outcome);

/** The judgement may still change, at any port. */
export const isPending = ({ findings, otherwise }: Judgement): boolean =>
  otherwise === "pending" || findings.some(({ outcome }) => outcome === "pending");

/** A port of the new host beside the same port of the old one. */
interface Comparison {
  readonly now: PortCounts;
  readonly before: PortBaseline | undefined;
  /** The failing senders that the old host has lately served, and their failures. */
  readonly clients: readonly SenderCount[];
  readonly ofClients: number;
  /** The failures of senders that the old host has neither served nor failed. */
  readonly ofStrangers: number;
}

export function judgeClients(counts: AttemptCounts | undefined, baseline: Baseline | undefined): Judgement {
  if (counts === undefined || baseline === undefined) return { findings: [], otherwise: "unknown" };
  const { sinceMoveMs } = baseline;
  if (sinceMoveMs === undefined) return { findings: [], otherwise: "pending" };
  const before = new Map(baseline.ports.map((port) => [port.port, port]));
  const ports = counts.ports.map((now) => compare(now, before.get(now.port)));
  const findings = [
    ...baseline.arrivals
      .filter(({ state }) => state !== "ceased" || counts.answered === 0)
      .map(({ port, state }) => findingOf({ port }, state === "recent" ? "pending" : "at-source")),
    ...ports.flatMap((port) => {
      const outcome = judgePort(port, counts, sinceMoveMs);
      return outcome === undefined ? [] : findingOf(port.now, outcome);
    }),
  ].filter(({ outcome }) => outcome !== "pending" || sinceMoveMs < stagesMs.judged);
  const working = ports.filter(
    ({ now }) => !findings.some(({ port, outcome }) => port === now.port && isFailing(outcome)),
  );
  const { answered, failed } = counts;
  return { findings, otherwise: judgeService(working, counts, baseline), counts: { answered, failed } };
}

/**
 * For a failover, and for a move whose old host no longer reports. Nothing tells clients from strangers then. So a port fails if it
 * has lost its listener or answers nobody. Unless it is among the `usedPorts`, the host may turn strangers away on purpose.
 */
export function judgeWithoutBaseline(counts: AttemptCounts, usedPorts: readonly Port[]): PortFinding[] {
  return counts.ports.flatMap((now) => {
    if (now.failed === 0 || now.failingMs === 0 || (now.hasListener && now.answered > 0)) return [];
    const outcome = symptomOf(now);
    const mayBeIntended =
      partsOfPort(now.port).protocol === "udp" || (counts.answered > 0 && !usedPorts.includes(now.port));
    const refusesMany = outcome === "refused" && now.failed >= strangersMin;
    return now.hasListener && mayBeIntended && !refusesMany ? [] : findingOf(now, outcome);
  });
}

/** The failures of this port would still fail a move, if they were those of clients. */
export const isStillFailing = ({ answered, failed, failingMs }: PortCounts): boolean =>
  failingMs > 0 && failed >= failingShare * (answered + failed);

export function outcomeOf(
  { findings, otherwise, counts }: Judgement,
  ignored: readonly PortRange[] = [],
): ClientOutcome {
  const counting = findings.filter(({ port }) => {
    const { protocol, number } = partsOfPort(port);
    return !includesPort(ignored, protocol, number);
  });
  const isFound = (one: string): boolean => counting.some(({ outcome }) => outcome === one);
  const outcome = failingOutcomes.find(isFound) ?? (isFound("pending") ? "pending" : otherwise);
  // Failures at an ignored port don't count against the move, but the operator learns of them.
  const named = isFailing(outcome)
    ? counting.filter((finding) => finding.outcome === outcome)
    : findings.filter((finding) => finding.outcome === "tolerated" || isFailing(finding.outcome));
  const failures = named.flatMap(({ outcome: _, ...failure }) => (failure.failed > 0 ? failure : []));
  return {
    outcome,
    ports: isFailing(outcome) ? sortedPorts(named.map(({ port }) => port)) : [],
    ...(counts && { counts }),
    ...(failures.length > 0 && { failures }),
  };
}

function compare(now: PortCounts, before: PortBaseline | undefined): Comparison {
  const total = (senders: readonly SenderCount[]): number => sumOf(senders, ({ count }) => count);
  const clients = now.failing.filter(({ sender }) => before?.served.includes(sender));
  const turnedAway = now.failing.filter(
    (one) => !clients.includes(one) && before?.watched.failing.some(({ sender }) => sender === one.sender),
  );
  // The senders beyond the list are taken to be like most of those on it.
  const unlisted = 2 * clients.length > now.failing.length ? now.failed - total(now.failing) : 0;
  const ofClients = total(clients) + unlisted;
  return {
    now,
    before,
    clients,
    ofClients,
    ofStrangers: servedNobody(before) ? 0 : now.failed - ofClients - total(turnedAway),
  };
}

function judgePort(port: Comparison, all: AttemptCounts, sinceMoveMs: number): PortFinding["outcome"] | undefined {
  const { now, before, clients, ofClients, ofStrangers } = port;
  const isLate = sinceMoveMs >= stagesMs.judged;
  const isUndecided = awaitsResults(port);
  if (ofClients + ofStrangers === 0) return isUndecided ? "pending" : undefined;
  const traffic = sumOf(all.ports, ({ answered }) => answered) + ofClients + ofStrangers;
  const isOneOfMany = clients.length === 1 && ofClients + ofStrangers < failingShare * traffic;
  const clientsChance = isOneOfMany ? 1 : chanceOfClientsFailures(port);
  const fallChance = sinceMoveMs < stagesMs.compared ? chanceOfFall(port, all.isOverflowing) : 1;
  const failsAll = clientsChance < 1 && all.answered === 0 && now.failingMs >= lastingMs.singleAttempt;
  const isProven = failsAll || Math.min(clientsChance, fallChance) <= (isLate ? chances.late : chances.early);
  if (isProven && now.failingMs >= (now.hasListener ? lastingMs.usual : lastingMs.withoutListener))
    return symptomOf(now);
  const isSuspect = clientsChance < 1 || (ofStrangers >= Math.max(1, failingShare * now.answered) && hasRate(before));
  return !isLate && (isUndecided || (isSuspect && now.failingMs > 0)) ? "pending" : "tolerated";
}

/** Answers show at once, and drops only later. So young attempts may still decide about a port that has had clients. */
function awaitsResults({ now: { answered, waiting, open }, before }: Comparison): boolean {
  if (before === undefined || before.served.length === 0 || waiting + open === 0) return false;
  return answered === 0 || (before.watched.failed === 0 && waiting >= (failingShare / 2) * (waiting + answered));
}

/** The chance that a healthy host fails the old host's clients so often. It is 1 if they fail too seldom to matter. */
function chanceOfClientsFailures({ now, before, ofClients }: Comparison): number {
  if (before === undefined || ofClients === 0) return 1;
  const { answered, failing } = before.watched;
  const failedBefore = sumOf(failing, ({ sender, count }) => (before.served.includes(sender) ? count : 0));
  const shareBefore = failedBefore === 0 ? 0 : failedBefore / (failedBefore + answered);
  const beyond = (share: number): number => shareBefore + share * (1 - shareBefore);
  const attempts = ofClients + now.answered;
  if (ofClients < beyond(failingShare) * attempts) return 1;
  // The old host's share is itself an estimate.
  return chanceOfAtLeast(ofClients, attempts, beyond(Math.max(toleratedShare, shareBefore)));
}

/**
 * Strangers may be new clients, or a scan. So their failures count only if the answers have fallen too. Returns the chance of
 * so few answers at the old host's rate, or 1.
 */
function chanceOfFall({ now, before, ofClients, ofStrangers }: Comparison, isOverflowing: boolean): number {
  if (before === undefined || !hasRate(before)) return 1;
  const { rate, watched } = before;
  const expected = (rate.answered / rate.countedMs) * now.countedMs;
  const usual = (watched.failed / Math.max(watched.countedMs, 1)) * now.countedMs;
  const more = Math.min(ofClients + ofStrangers, now.failed - usual);
  // The sender with the most failures may be a scanner.
  const ofMany = now.failing.length < strangersMin ? 0 : more - (now.failing[0]?.count ?? 0);
  const areMany = ofMany >= Math.max(strangersMin, failingShare * (ofMany + now.answered));
  if (!(areMany || (isOverflowing && more > 0)) || now.answered >= fallenShare * expected) return 1;
  const timeShare = now.countedMs / (now.countedMs + rate.countedMs);
  const chance = chanceOfAtMost(now.answered, now.answered + rate.answered, timeShare);
  // Far more failures than missing answers are a flood, which says nothing about the clients.
  const isFlood = !areMany || ofMany > floodFactor * (expected + strangersMin);
  const isSlight = now.answered > (fallenShare / 2) * expected;
  return (isFlood || isSlight) && chance > chances.doubtful ? 1 : chance;
}

/** `ports`: those that don't fail. */
function judgeService(ports: readonly Comparison[], counts: AttemptCounts, baseline: Baseline): Judgement["otherwise"] {
  const { sinceMoveMs = 0 } = baseline;
  if (sinceMoveMs < stagesMs.reached) return "pending";
  const failed = sumOf(ports, ({ ofClients, ofStrangers }) => ofClients + ofStrangers);
  const answered = counts.failed === 0 ? counts.answered : sumOf(ports, ({ now }) => now.answered);
  const waiting = sumOf(ports, ({ now, before }) => (servedNobody(before) ? 0 : now.waiting));
  const chance = chanceOfAtLeast(answered, answered + failed + waiting, brokenHost.answeredShare);
  if (chance <= brokenHost.chance && failed < answered) return "served";
  const perMs = sumOf(baseline.ports, ({ rate }) => rate.answered / Math.max(rate.countedMs, 1));
  const hasRestarted = counts.failed > sumOf(counts.ports, (port) => port.failed);
  const opens = answered > 0 && ports.some(({ now }) => now.open > 0);
  const expectsMore = perMs * stagesMs.expected >= 1 || answered > 1 || hasRestarted || opens;
  if (expectsMore && sinceMoveMs < (failed + waiting > 0 ? stagesMs.judged : stagesMs.expected)) return "pending";
  return counts.reached || counts.answered > 0 ? "unproven" : "none";
}

/** The old host failed every attempt at the port, as a server does that never answers. */
const servedNobody = (before: PortBaseline | undefined): boolean =>
  before !== undefined && before.served.length === 0 && before.watched.failed > 0;

const hasRate = (before: PortBaseline | undefined): boolean => before !== undefined && before.rate.answered > 0;

function symptomOf({ hasListener, rejected, failed }: PortCounts): FailingOutcome {
  return !hasListener || 2 * rejected > failed ? "refused" : "unanswered";
}

function findingOf(
  counts: Pick<PortCounts, "port"> & Partial<PortCounts>,
  outcome: PortFinding["outcome"],
): PortFinding {
  const { port, answered = 0, failed = 0, failing = [] } = counts;
  return { port, outcome, answered, failed, senders: failing.slice(0, namedSendersMax).map(({ sender }) => sender) };
}
