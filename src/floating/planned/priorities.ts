/**
 * A check with a weight shows only in keepalived's priority. So a peer tells which priority each of its instances has while all
 * checks succeed, and the host that drains gives way only to that. Pure.
 */

import type { IpAddress } from "../../core/flow/address.ts";
import { fnv1a32 } from "../../core/flow/shard.ts";
import type { PriorityFloor, PriorityHold } from "../../host/dataplane/floating/vrrp-rules.ts";
import { type Instance, ownerPriority } from "../keepalived/instances.ts";

type Standing = Pick<Instance, "healthyPriority" | "preempts">;

/**
 * The hash with which a peer tells an instance's priority. It omits the instance's name and device, which may differ between the
 * hosts.
 */
export const priorityAnswerOf = ({ routerId, advertised, healthyPriority, preempts }: Instance): number =>
  fnv1a32(`${routerId} ${advertised[0]} ${healthyPriority} ${preempts}`);

/** An answer is a hash, so the host tries all values. */
function standingIn(answers: ReadonlySet<number>, own: Instance): Standing | undefined {
  for (let priority = 0; priority < ownerPriority; priority++)
    for (const preempts of [true, false]) {
      const standing = { healthyPriority: priority === 0 ? undefined : priority, preempts };
      if (answers.has(priorityAnswerOf({ ...own, ...standing }))) return standing;
    }
  return undefined;
}

export interface Floors {
  readonly floors: readonly PriorityFloor[];
  /** The names of the instances that have weights here, and whose priorities at the peers are unknown. */
  readonly unknown: readonly string[];
}

/** The priority that the master of an instance has advertised before the drain. */
export interface Advertised {
  readonly addresses: readonly IpAddress[];
  readonly priority: number;
  readonly isOwn: boolean;
}

/** Replaces the priorities that this host's holds have raised by keepalived's own. */
export function withoutHolds(seen: readonly Advertised[], holds: readonly PriorityHold[]): Advertised[] {
  return seen.map((one) => {
    const hold = holds.find(({ advertised }) => one.isOwn && one.addresses.toSorted().join() === advertised.join());
    return hold === undefined ? one : { ...one, priority: Math.min(one.priority, hold.priority) };
  });
}

export const advertisedOf = ({ advertised }: Instance, seen: readonly Advertised[]): Advertised | undefined =>
  seen.findLast(({ addresses }) => addresses.toSorted().join() === advertised.join());

/**
 * How far the master's priority is below the one for succeeding checks. A check may always have failed, or keepalived may have
 * disabled it. The master serves the clients all the same, so a peer may lack as much.
 */
function shortfallOf(instance: Instance, peersPriority: number, seen: readonly Advertised[]): number {
  const master = advertisedOf(instance, seen);
  if (master === undefined || instance.healthyPriority === undefined) return 0;
  return Math.max(0, (master.isOwn ? instance.healthyPriority : peersPriority) - master.priority) || 0;
}

/** @param answersFor the answers of each peer that may take part in an instance */
export function floorsOf(
  instances: readonly Instance[],
  answersFor: (instance: Instance) => readonly ReadonlySet<number>[],
  seen: readonly Advertised[] = [],
): Floors {
  const floors: PriorityFloor[] = [];
  const unknown: string[] = [];
  for (const instance of instances.filter(({ routerId }) => Number.isInteger(routerId))) {
    const standings = answersFor(instance).map((answers) => standingIn(answers, instance));
    if (standings.includes(undefined) && instance.healthyPriority !== undefined) unknown.push(instance.name);
    const configured = Math.min(...standings.map((standing) => standing?.healthyPriority ?? 0));
    const priority = configured - shortfallOf(instance, configured, seen);
    if (priority <= 1 || standings.length === 0) continue;
    const ofPair = standings[0]?.preempts ? "one-preempting" : "one";
    const { routerId, advertised } = instance;
    floors.push({ routerId, advertised, priority, peers: standings.length > 1 ? "several" : ofPair });
  }
  return { floors, unknown };
}
