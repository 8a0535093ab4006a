/** What an instance's host does for the cluster besides serving clients: control services and shards. Pure. */
import type { ControlStatus } from "../api/status.ts";
import type { InstanceView, MemberView } from "../api/views.ts";
import type { ControlFacts, HostFacts, ShardFacts } from "../maintenance/facts.ts";
import { replacesOthers } from "../placement/candidate.ts";
import { controlHostOf, isRunning, type Layout, layoutOfServices } from "./layout.ts";

export type Duties = Pick<HostFacts, "control" | "shards">;

export interface DutyFacts {
  readonly control: ControlStatus;
  readonly instances: readonly InstanceView[];
  /** Without them, every running tracker is taken to accept shards. */
  readonly members?: readonly MemberView[] | undefined;
}

type ShardSources = Omit<DutyFacts, "instances">;

/** With fewer copies, NATS needs each of them. */
const copiesMin = 3;

/** Returns a function, because the console asks about many instances. */
export function dutiesIn(facts: DutyFacts): (instance: InstanceView) => Duties {
  // A service that has left in good order counts too: its host may have been shut down for an upgrade.
  const layout = layoutOfServices(facts.control.services, facts.control);
  const drained = new Set(facts.instances.flatMap((one) => (one.drained && controlHostOf(one, layout)) || []));
  return (instance) => {
    const host = controlHostOf(instance, layout);
    return {
      control: host === undefined ? undefined : controlFactsOf(host, drained, facts.control, layout),
      shards: shardFactsOf(instance.name, host ?? instance.name, facts, layout),
    };
  };
}

function controlFactsOf(
  host: string,
  drained: ReadonlySet<string>,
  status: ControlStatus,
  layout: Layout,
): ControlFacts | undefined {
  // The gossip remembers the services of a removed control host for a day.
  const hosts = new Set([...layout.natsServers, ...layout.coordinators.filter(isRunning)].map((one) => one.host));
  if (!hosts.delete(host)) return undefined;
  const absent = [...hosts]
    .map((other) => ({ host: other, isDrained: drained.has(other) }))
    .filter((other) => other.isDrained || stoppedAt(other.host, status, layout).length > 0);
  const need = hosts.size === 0 ? "only" : needOf(host, drained, status, layout);
  return { stopped: stoppedAt(host, status, layout), absent, need };
}

/** Something of which the cluster must keep `needed` of `total` to have a leader. */
interface Quorum {
  /** The host of each one that works. */
  readonly working: readonly string[];
  readonly total: number;
  readonly needed: number;
}

function quorumsOf({ streams }: ControlStatus, { coordinators, natsServers, hostOfNats }: Layout): Quorum[] {
  const majority = (working: string[], total: number): Quorum => ({
    working,
    total,
    needed: Math.floor(total / 2) + 1,
  });
  const ready = coordinators.filter(({ state }) => state === "ready").map(({ host }) => host);
  const answering = natsServers.filter(({ version }) => version !== "").map(({ host }) => host);
  return [
    { working: ready, total: coordinators.length, needed: 1 },
    ...streams.map(({ current, wanted }) => majority(current.map(hostOfNats), wanted)),
    // NATS notices a lost copy only after some seconds, and may list no streams meanwhile.
    ...(natsServers.length >= copiesMin ? [majority(answering, natsServers.length)] : []),
  ];
}

function needOf(
  host: string,
  drained: ReadonlySet<string>,
  status: ControlStatus,
  layout: Layout,
): ControlFacts["need"] {
  const own = quorumsOf(status, layout).filter(({ working }) => working.includes(host));
  if (own.some(({ working, total, needed }) => total - working.filter((one) => one === host).length < needed))
    return "irreplaceable";
  const stays = (one: string): boolean => one !== host && !drained.has(one);
  return own.some(({ working, needed }) => working.filter(stays).length < needed) ? "majority" : undefined;
}

function stoppedAt(host: string, { streams }: ControlStatus, layout: Layout): ControlFacts["stopped"] {
  const isBehind = streams.some(({ behind }) => behind.map(layout.hostOfNats).includes(host));
  const isSilent = layout.natsServers.some((one) => one.host === host && one.version === "");
  const services = [...layout.coordinators, ...layout.trackers].filter((one) => one.host === host);
  const roles = (["coordinator", "tracker"] as const).filter((role) => {
    const own = services.filter((one) => one.role === role);
    return own.length > 0 && !own.some(({ state }) => state === "ready");
  });
  return [...(isBehind || isSilent ? (["NATS server"] as const) : []), ...roles];
}

/** The shards of the agent's own tracker. An evacuation and a removal move only those, because the host stays on. */
export function agentShardsOf(name: string, facts: ShardSources): ShardFacts {
  const layout = layoutOfServices(facts.control.services, facts.control);
  return shardsOfTrackers([name], () => false, facts, layout);
}

function shardFactsOf(name: string, host: string, facts: ShardSources, layout: Layout): ShardFacts {
  const { members } = facts;
  const running = new Set(layout.trackers.filter(isRunning).map((one) => one.name));
  const isOnHost = (tracker: string): boolean => tracker === name || layout.hostOfTracker(tracker) === host;
  // A leader that names no instance leaves the shards of a standalone tracker where they are.
  const beside = members?.flatMap((one) => (one.instance === name ? one.name : [])) ?? [...running].filter(isOnHost);
  const draining = [name, ...beside].filter((tracker) => running.has(tracker));
  return shardsOfTrackers(draining, isOnHost, facts, layout);
}

/** `draining`: the trackers that are to give their shards away. `isOnHost`: whether a tracker stops with them. */
function shardsOfTrackers(
  draining: readonly string[],
  isOnHost: (tracker: string) => boolean,
  { control, members }: ShardSources,
  layout: Layout,
): ShardFacts {
  const running = new Set(layout.trackers.filter(isRunning).map((one) => one.name));
  const accepting = members?.flatMap((one) => (replacesOthers(one.hosting) ? one.name : [])) ?? [...running];
  const canMove = accepting.some((other) => !draining.includes(other) && running.has(other));
  const isHere = (tracker: string): boolean => draining.includes(tracker) || isOnHost(tracker);
  const counts = { leaving: 0, staying: 0 };
  for (const { shards, assigned, serving } of control.shards) {
    const isOnlyHere = serving.length > 0 && serving.every(isHere);
    if (draining.some((tracker) => assigned.includes(tracker) || serving.includes(tracker)))
      counts[canMove ? "leaving" : "staying"] += shards;
    else if (isOnlyHere && assigned.some((other) => !isHere(other) && running.has(other))) counts.leaving += shards;
  }
  return counts;
}
