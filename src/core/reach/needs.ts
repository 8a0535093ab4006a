/** Which services a member calls to find out whether it reaches them, and how often. Pure. */

import type { NeededService } from "../api/reach.ts";
import type { Assignment } from "../placement/assignment.ts";
import { isRunningMember, type ReachMember } from "./table.ts";

export interface Need {
  readonly service: Exclude<NeededService, "gossip">;
  /** host:port */
  readonly endpoint: string;
  /** The member calls the service once in so many rounds of {@link roundMs}. */
  readonly rounds: number;
  /** An agent's tracker runs only while it has shards. Absent for all other services. */
  readonly hosted?: "idle" | "assigned";
}

export const roundMs = 12_000;
/** Maximum number of services of one kind that a member calls. */
export const needsOfKindMax = 64;
/** A service that a member needs only if another one fails is called once a minute. */
export const spareRounds = 5;

/** Calls of one member in a round, to services of one kind. With more services, each gets its turn later. */
const callsPerRound = { coordinator: 16, tracker: 4, agent: 4 } as const;
/** Agents that call a service in one round. With more agents, each one calls less often. */
const callersPerRound = { agents: 16, standbys: 64 } as const;

type Service = Omit<Need, "rounds">;

/** The running trackers and coordinators. Trackers with shards come first. */
export interface Services {
  readonly trackers: readonly Service[];
  readonly coordinators: readonly Service[];
}

export function servicesOf(members: readonly ReachMember[], assignment: Assignment | undefined): Services {
  const holders = new Set(
    assignment?.holders.flatMap(({ primary, standby = primary }) => [primary.name, standby.name]),
  );
  const rank = ({ name }: ReachMember): string => `${holders.has(name) ? 0 : 1}${name}`;
  const running = members.filter(isRunningMember).toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1));
  const withRole = (service: "tracker" | "coordinator"): Service[] =>
    running
      .flatMap(({ name, roles, services: { grpc: endpoint } }): Service[] => {
        if (endpoint === undefined || !roles.includes(service)) return [];
        return [
          { service, endpoint, ...(roles.includes("agent") && { hosted: holders.has(name) ? "assigned" : "idle" }) },
        ];
      })
      .slice(0, needsOfKindMax);
  return { trackers: withRole("tracker"), coordinators: withRole("coordinator") };
}

/** A tracker copies shards from any other one. `own`: its endpoint. */
export function needsOfTracker({ trackers }: Services, own: string): Need[] {
  return paced(without(trackers, own), callsPerRound.tracker);
}

/** Every coordinator may become the leader, and passes calls on to the leader until then. */
export function needsOfCoordinator({ trackers, coordinators }: Services, own: string): Need[] {
  return [
    ...paced(trackers, callsPerRound.coordinator),
    ...paced(without(coordinators, own), callsPerRound.coordinator),
  ];
}

/** Any agent may become the target of any address. `agents`: their number in the cluster. */
export function needsOfAgent({ trackers, coordinators }: Services, agents: number): Need[] {
  const crowd = Math.ceil(agents / callersPerRound.agents);
  return [
    ...paced(trackers, callsPerRound.agent, crowd),
    ...paced(coordinators, callsPerRound.agent, crowd * spareRounds),
  ];
}

/** A standby calls the trackers of its addresses, `urgent`, sooner. `standbys`: their number in the cluster. */
export function needsOfStandby(ofAgent: readonly Need[], urgent: ReadonlySet<string>, standbys: number): Need[] {
  const rounds = Math.ceil(urgent.size / callsPerRound.agent) * Math.ceil(standbys / callersPerRound.standbys);
  return ofAgent.map((need) => (urgent.has(need.endpoint) && rounds < need.rounds ? { ...need, rounds } : need));
}

/**
 * `current`: the server to which the member is connected, if any. That connection has its own pings. `others`: the member's other
 * needs, whose slowest pace suits the size of the cluster.
 */
export function needsOfBus(servers: readonly string[], current: string | undefined, others: readonly Need[]): Need[] {
  // The member may know the only server by another address.
  if (current !== undefined && servers.length === 1) return [];
  const rounds = current === undefined ? 1 : Math.max(spareRounds, ...others.map((need) => need.rounds));
  return servers
    .filter((endpoint) => endpoint !== current)
    .slice(0, needsOfKindMax)
    .map((endpoint) => ({ service: current === undefined ? "nats" : "spare-nats", endpoint, rounds }));
}

function without(services: readonly Service[], own: string): Service[] {
  return services.filter(({ endpoint }) => endpoint !== own);
}

function paced(services: readonly Service[], perRound: number, factor = 1): Need[] {
  const rounds = Math.ceil(services.length / perRound) * Math.max(1, factor);
  return services.map((service) => ({ ...service, rounds }));
}
