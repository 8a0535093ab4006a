/**
 * The table of broken paths: which member can't reach which service. Placement, the choice of a target, dry runs and the status
 * all read it. A path that it does not list works, or is unknown. Pure.
 */
import type { BrokenPath, Unreached } from "../api/reach.ts";

export type { BrokenPath };

/** A member of the gossip. */
export interface ReachMember {
  readonly name: string;
  readonly roles: readonly string[];
  readonly state: "alive" | "suspect" | "dead" | "left";
  readonly services: Readonly<Record<string, string>>;
  /** host:port */
  readonly gossip: string;
  /** Undefined up to version 0.6.0. */
  readonly unreached?: readonly Unreached[] | undefined;
}

/** What a connected agent has told the leader. */
export interface AgentReport {
  readonly name: string;
  readonly unreached: readonly Unreached[];
}

export interface ReachTable {
  readonly paths: readonly BrokenPath[];
  /** The running members of the gossip. */
  readonly members: readonly ReachMember[];
}

/**
 * Every coordinator has the same `members`, and only the leader has `agents`. The table leaves out the paths from and to
 * members that are dead or have left.
 */
export function reachTable(all: readonly ReachMember[], agents: readonly AgentReport[] = []): ReachTable {
  const members = all.filter(isRunningMember);
  const paths = new Map<string, BrokenPath>();
  for (const { name: from, unreached = [] } of [...members, ...agents])
    for (const one of unreached) {
      const to = ownerOf(one, members);
      if (to !== undefined) paths.set(`${from} ${one.service} ${one.endpoint}`, { ...one, from, to });
    }
  return { paths: [...paths.values()], members };
}

export function isRunningMember({ state }: ReachMember): boolean {
  return state === "alive" || state === "suspect";
}

function ownerOf({ service, endpoint }: Unreached, members: readonly ReachMember[]): string | undefined {
  if (service === "nats" || service === "spare-nats") return "";
  if (service === "gossip") return members.find(({ gossip }) => gossip === endpoint)?.name;
  return members.find(({ roles, services }) => roles.includes(service) && services["grpc"] === endpoint)?.name;
}

/** Why `from` can't call this tracker, for example to copy a shard from it. */
export function pathToTracker({ paths }: ReachTable, from: string, tracker: string): BrokenPath | undefined {
  return paths.find((path) => path.service === "tracker" && path.from === from && path.to === tracker);
}

/**
 * Why a tracker is of no use to the cluster: it has no connection to NATS, or most coordinators can't reach it, or most members
 * on other hosts can't. Only members of the gossip count, so that all coordinators decide alike.
 */
export function trackerObstacle(table: ReachTable, tracker: string): BrokenPath | undefined {
  const { paths, members } = table;
  const own = members.find(({ name }) => name === tracker);
  if (own === undefined || paths.length === 0) return undefined;
  const reporting = members.filter(({ unreached }) => unreached !== undefined);
  const ofMost = (callers: readonly ReachMember[]): BrokenPath | undefined => {
    const broken = callers.flatMap(({ name }) => pathToTracker(table, name, tracker) ?? []);
    return 2 * broken.length > callers.length ? broken[0] : undefined;
  };
  return (
    paths.find(({ from, service }) => from === tracker && service === "nats") ??
    ofMost(reporting.filter(({ roles }) => roles.includes("coordinator"))) ??
    ofMost(reporting.filter(({ gossip }) => hostAndPort(gossip).host !== hostAndPort(own.gossip).host))
  );
}

/** An IPv6 address loses its brackets. */
export function hostAndPort(endpoint: string): { readonly host: string; readonly port: string } {
  const colon = endpoint.lastIndexOf(":");
  return { host: endpoint.slice(0, colon).replace(/^\[|\]$/g, ""), port: endpoint.slice(colon + 1) };
}
