/** What broken paths mean for the move of an address. Pure. */
import type { IpAddress } from "../flow/address.ts";
import { layoutOf, shardsOf } from "../flow/layout.ts";
import { type Assignment, holdersOf, type TrackerMember } from "../placement/assignment.ts";
import { type BrokenPath, pathToTracker, type ReachTable } from "./table.ts";
import { pathAdvice, pathText } from "./words.ts";

/** What the leader knows. */
export interface Reach {
  readonly table: ReachTable;
  readonly assignment: Assignment | undefined;
  readonly leader: string;
}

/** For each shard of the address, the trackers that have a copy. */
export function trackersOfAddress(assignment: Assignment, address: IpAddress): (readonly TrackerMember[])[] {
  const shards = shardsOf(address, layoutOf(assignment.layouts, address), assignment.holders.length);
  return shards.map((shard) => holdersOf(assignment, shard));
}

/** Why the member can't get the flows of the address: it reaches no copy of one of its shards. */
function pathToFlows(reach: Reach | undefined, member: string, address: IpAddress): BrokenPath | undefined {
  if (reach?.assignment === undefined || reach.table.paths.length === 0) return undefined;
  return trackersOfAddress(reach.assignment, address)
    .map((copies) => copies.map(({ name }) => pathToTracker(reach.table, member, name)))
    .find((paths) => paths.every((path) => path !== undefined))?.[0];
}

/** Such a host still serves new clients, so this weighs less than any port without a server. */
const withoutFlowsShortfall = 2 ** 9;

/** Adds to the judge's shortfall, so that baton prefers a host that can keep the old connections. */
export function reachShortfall(reach: Reach | undefined, instance: string, address: IpAddress): number {
  return pathToFlows(reach, instance, address) === undefined ? 0 : withoutFlowsShortfall;
}

/** Why the old connections could not follow the address. The target loads them from a tracker, and the leader waits for one. */
export function moveObstacle(
  reach: Reach | undefined,
  { address, target }: { readonly address: IpAddress; readonly target: string },
): { readonly text: string; readonly next: string } | undefined {
  const path = reach && (pathToFlows(reach, target, address) ?? pathToFlows(reach, reach.leader, address));
  if (path === undefined) return undefined;
  const text = `the connections of ${address} can't be kept in a move to ${target} while ${pathText(path)}`;
  return { text, next: pathAdvice(path) };
}
