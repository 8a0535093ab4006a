/**
 * A drain is an evacuation that also cordons its instance, and a resume is its undo. Both move an address only to a host that
 * serves its clients. This file has their further refusals.
 */

import type { DetailedError } from "../api/error.ts";
import {
  type DrainTerms,
  type EvacuationPlan,
  type EvacuationQuery,
  ownKeyPrefix,
  type PlannedMove,
} from "../api/evacuation.ts";
import type { RemapPolicy } from "../api/policy.ts";
import type { Remap } from "../api/remap.ts";
import type { RemapOrder } from "../api/requests.ts";
import { type Failure, reject } from "../api/result.ts";
import type { InstanceView } from "../api/views.ts";
import type { IpAddress } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import { portsOutside } from "../flow/port-range.ts";
import { listed, noServerText } from "../remap/serving.ts";
import { type FailedTest, failedTestsText } from "../serving/test-connections.ts";
import { impossible } from "./plan.ts";
import type { EvacuationRecord } from "./progress.ts";

export interface DrainPlan extends EvacuationPlan {
  /** Its targets are the earlier holders of an undone drain or resume. See inverse.ts. */
  readonly isInverse?: true;
}

export interface MoveOutlook {
  /** Why its remap would be refused. */
  readonly refusal: DetailedError | undefined;
  /** The ports of the address that the target does not serve. */
  readonly lacking: readonly Port[];
  /** Explains those of them that have a listener. */
  readonly failedTests?: readonly FailedTest[];
}

/** What the leader knows. */
export interface DrainFacts {
  readonly instance: Pick<InstanceView, "connected" | "cordoned">;
  /** The instance's evacuations that a resume would take back, oldest first. */
  readonly earlier: readonly EvacuationRecord[];
  /** The ports of its servers now. */
  readonly serverPorts: readonly Port[];
  /** The test connections that have failed at the instance itself. */
  readonly failedTests?: readonly FailedTest[];
  holderOf(address: IpAddress): string | undefined;
  outlookOf(move: PlannedMove): MoveOutlook;
}

export function drainRefusal(plan: EvacuationPlan, terms: DrainTerms, facts: DrainFacts): Failure | undefined {
  const refusal = plan.undo ? resumeRefusal(plan, terms, facts) : deadlineRefusal(plan, terms, facts);
  if (refusal !== undefined) return refusal;
  for (const move of plan.moves) {
    const outlook = facts.outlookOf(move);
    const lacking = portsOutside(terms.ignorePorts, outlook.lacking);
    if (lacking.length > 0) return withoutServer(lackText(move, lacking, outlook), move.target, lacking);
    if (outlook.refusal === undefined) continue;
    const isSourceDown = outlook.refusal.code === "INSTANCE_DOWN" && !facts.instance.connected;
    return reject(isSourceDown ? { ...outlook.refusal, ...sourceDown(plan.source) } : outlook.refusal);
  }
  return standbyRefusal(plan, facts);
}

/** A remap's own advice names an option that a drain lacks. */
function sourceDown(source: string): { message: string; details: { next: string } } {
  const next = `start it. If its host is down, move the addresses without their connections:  baton evacuate ${source} --no-follow`;
  return { message: `the agent of ${source} is not connected`, details: { next } };
}

function standbyRefusal({ source }: EvacuationPlan, { failedTests = [] }: DrainFacts): Failure | undefined {
  if (failedTests.length === 0) return undefined;
  const message = `${source} could not take over as a standby: ${failedTestsText(failedTests)} there, but not at the holder`;
  return withoutServer(message, source, [...new Set(failedTests.map(({ port }) => port))]);
}

type DeadlineOrder = Extract<RemapOrder, { readonly kind: "deadline" }>;

/**
 * Gives a remap that began before the drain the drain's cuts in place of its own (SPEC V15). An instance only adds to the cuts
 * that a user has ordered. Undefined: nothing changes.
 */
export function cutOrderOf(
  remap: Remap,
  policy: RemapPolicy,
  { isOwn }: DrainTerms,
  earlier: readonly EvacuationRecord[],
): DeadlineOrder | undefined {
  const replaces = hasCuts(remap.policy) && !(isOwn && isCutByUser(remap, earlier));
  if (!replaces && !hasCuts(policy)) return undefined;
  const { deadlineMs, onDeadline, cutOverMs, closeIdleMs } = policy;
  const cuts = {
    ...((replaces || deadlineMs !== undefined) && { onDeadline }),
    ...(cutOverMs !== undefined && { cutOverMs }),
    ...(closeIdleMs !== undefined && { closeIdleMs }),
  };
  return { kind: "deadline", ...(deadlineMs !== undefined && { deadlineMs }), cuts, replaces };
}

/** At a shutdown, a remap that began earlier also resets its connections in time. One that has a cut keeps it. */
export function shutdownCutOf(remap: Remap, { atShutdown, policy }: EvacuationQuery): DeadlineOrder | undefined {
  if (!atShutdown || (remap.policy.onDeadline === "cut" && remap.policy.deadlineMs !== undefined)) return undefined;
  const { deadlineMs = 0, cutOverMs = 0 } = policy;
  return { kind: "deadline", deadlineMs, cuts: { onDeadline: "cut", cutOverMs }, replaces: false };
}

function hasCuts({ deadlineMs, closeIdleMs }: RemapPolicy): boolean {
  return deadlineMs !== undefined || closeIdleMs !== undefined;
}

function isCutByUser({ id, policy }: Remap, earlier: readonly EvacuationRecord[]): boolean {
  const kinds = [(one: RemapPolicy) => one.onDeadline === "cut", (one: RemapPolicy) => one.closeIdleMs !== undefined];
  return kinds.some((cuts) => {
    const order = earlier.findLast((one) => cuts(one.policy) && one.moves.some(({ remap }) => remap === id));
    return cuts(policy) && (order === undefined || !isOwnRequest(order));
  });
}

/** The leader stores a drain or a resume before it changes the cordon. Whether it may have stopped between the two. */
export function mayLackCordon({ drain, step, phase }: EvacuationRecord): boolean {
  return drain?.changedCordon === true && step === 1 && phase === "moving";
}

/** Of the evacuations that are not undone, the drain that has set the cordon. */
export function cordoningOf(earlier: readonly EvacuationRecord[]): EvacuationRecord | undefined {
  return earlier.findLast(({ drain }) => drain?.changedCordon);
}

/** Whether the drain or the resume has changed the cordon, and then failed to move any address. A user's cordon stays. */
export function hasChangedCordonInVain({ drain, moves }: EvacuationRecord): boolean {
  const own = moves.filter(({ adopted }) => !adopted);
  return (
    drain?.changedCordon === true && !drain.overruled && own.length > 0 && own.every(({ state }) => state === "failed")
  );
}

function lackText(move: PlannedMove, lacking: readonly Port[], { failedTests = [] }: MoveOutlook): string {
  const failed = failedTests.filter(({ port }) => lacking.includes(port));
  if (failed.length === 0) return noServerText(move, lacking);
  return `${move.target} would not serve the clients of ${move.address}: ${failedTestsText(failed)} there, but not at the holder`;
}

function withoutServer(message: string, target: string, ports: readonly Port[]): Failure {
  return reject({
    code: "INSTANCE_DOWN",
    cause: "no-server",
    message,
    details: { next: `start the server on ${target}. If no client needs these ports: --ignore ${ports.join()}` },
  });
}

function deadlineRefusal(
  { source, policy, underWay }: EvacuationPlan,
  terms: DrainTerms,
  { earlier }: DrainFacts,
): Failure | undefined {
  const isForeign = (remap: Remap): boolean => remap.policy.onDeadline === "cut" && isCutByUser(remap, earlier);
  const foreign = terms.isOwn && policy.deadlineMs !== undefined ? underWay.find(isForeign) : undefined;
  if (foreign !== undefined)
    return impossible(
      "ACCESS_DENIED",
      `${source} may not change the deadline that a user has set for remap ${foreign.id}`,
      `leave out the deadline, or run  baton drain ${source}  on a control host`,
    );
  // A remap takes a new deadline only while it drains.
  const early = underWay
    .filter(({ phase }) => phase !== "draining" && phase !== "finalizing")
    .find((remap) => cutOrderOf(remap, policy, terms, earlier) !== undefined);
  if (early === undefined) return undefined;
  return impossible("REMAP_IN_PROGRESS", `remap ${early.id} is moving ${early.address}`, "try again when it drains");
}

function resumeRefusal(
  plan: EvacuationPlan,
  { isOwn, ignorePorts }: DrainTerms,
  facts: DrainFacts,
): Failure | undefined {
  const { source } = plan;
  const decision = isOwn ? decisionOfOthers(plan, facts) : undefined;
  if (decision !== undefined)
    return impossible(
      "ACCESS_DENIED",
      `${source} may not resume itself, because ${decision}`,
      `run  baton resume ${source}  on a control host, or as a user with the role operate`,
    );
  if (!facts.instance.connected)
    return impossible("INSTANCE_DOWN", `the agent of ${source} is not connected`, "start it, and try again");
  // A repeated drain may have begun after the servers had stopped.
  const before = cordoningOf(facts.earlier)?.drain?.serverPorts ?? [];
  const stopped = portsOutside(ignorePorts, before).filter((port) => !facts.serverPorts.includes(port));
  if (stopped.length === 0) return undefined;
  return withoutServer(`${source} does not listen at ${listed(stopped)}, as it did before its drain`, source, stopped);
}

/** An instance may take back only what it has done itself. */
function decisionOfOthers({ moves }: EvacuationPlan, facts: DrainFacts): string | undefined {
  const { earlier, instance } = facts;
  const foreign = earlier.find((one) => !isOwnRequest(one));
  if (foreign !== undefined) return `${foreign.requestedBy} has drained it`;
  const own = cordoningOf(earlier)?.drain;
  if (instance.cordoned && (own === undefined || own.overruled)) return "a user has cordoned it";
  const given = earlier.flatMap((one) => one.moves).filter(({ state, adopted }) => state !== "failed" && !adopted);
  const targets = new Map(given.map(({ address, target }) => [address, target]));
  const moved = moves.find(({ address }) => facts.holderOf(address) !== targets.get(address));
  return moved && `${moved.address} has moved on to ${facts.holderOf(moved.address)}`;
}

export function isOwnRequest({ source, idempotencyKey }: EvacuationRecord): boolean {
  return idempotencyKey.startsWith(ownKeyPrefix(source));
}
