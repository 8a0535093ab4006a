/** Keeps the leader's table of broken paths, and chooses the services that each agent calls for it. */
import type { Guarded } from "../../core/failover/guarded.ts";
import type { Assignment } from "../../core/placement/assignment.ts";
import { trackersOfAddress } from "../../core/reach/moves.ts";
import { type Need, needsOfAgent, needsOfStandby, servicesOf } from "../../core/reach/needs.ts";
import { type ReachMember, reachTable } from "../../core/reach/table.ts";
import type { ClusterState } from "../state/cluster-state.ts";

/** What every coordinator knows from the gossip and the epochs. */
export interface ServiceSources {
  members(): readonly ReachMember[];
  assignment(): Assignment | undefined;
}

export class LeaderReach {
  readonly #cluster: ClusterState;
  readonly #leader: string;
  readonly #sources: ServiceSources;
  #ofAgent: readonly Need[] = [];
  #ofStandbys: ReadonlyMap<string, readonly Need[]> = new Map();
  /** The lists in use, by their content. */
  #lists = new Map<string, readonly Need[]>();

  constructor(cluster: ClusterState, leader: string, sources: ServiceSources) {
    this.#cluster = cluster;
    this.#leader = leader;
    this.#sources = sources;
  }

  /** Returns the same array for as long as the needs stay the same. Undefined for a gateway. */
  needsOf(node: string): readonly Need[] | undefined {
    return this.#cluster.world.agents.has(node) ? (this.#ofStandbys.get(node) ?? this.#ofAgent) : undefined;
  }

  update(guarded: readonly Guarded[]): void {
    const [members, assignment] = [this.#sources.members(), this.#sources.assignment()];
    const { agents } = this.#cluster.world;
    const reports = [...agents.values()].flatMap(({ name, connected, status: { unreached } }) =>
      connected && unreached !== undefined ? { name, unreached } : [],
    );
    this.#cluster.reach = { table: reachTable(members, reports), assignment, leader: this.#leader };
    const before = this.#lists;
    this.#lists = new Map();
    const listOf = (key: string, make: () => readonly Need[]): readonly Need[] => {
      const list = this.#lists.get(key) ?? before.get(key) ?? make();
      this.#lists.set(key, list);
      return list;
    };
    // An agent's stream shows that it reaches the leader.
    const others = members.filter(({ name, roles }) => name !== this.#leader || !roles.includes("coordinator"));
    const needs = needsOfAgent(servicesOf(others, assignment), agents.size);
    this.#ofAgent = listOf(JSON.stringify(needs), () => needs);
    if (this.#ofAgent === needs) before.clear();
    const urgent =
      assignment === undefined || needs.every(isUrgent)
        ? new Map<string, Set<string>>()
        : trackersOfStandbys(guarded, assignment);
    this.#ofStandbys = new Map(
      Array.from(urgent, ([name, trackers]) => [
        name,
        listOf(`${urgent.size} ${[...trackers].sort()}`, () => needsOfStandby(needs, trackers, urgent.size)),
      ]),
    );
  }
}

/** In a small cluster, every agent calls every tracker in every round. */
function isUrgent({ service, rounds }: Need): boolean {
  return service !== "tracker" || rounds === 1;
}

/** The endpoints of the trackers that each standby would need in a failover. */
function trackersOfStandbys(guarded: readonly Guarded[], assignment: Assignment): Map<string, Set<string>> {
  const byStandby = new Map<string, Set<string>>();
  for (const { address, standbys } of guarded) {
    const trackers = trackersOfAddress(assignment, address).flat();
    for (const { instance } of standbys) {
      const endpoints = byStandby.get(instance) ?? new Set();
      for (const { endpoint } of trackers) endpoints.add(endpoint);
      byStandby.set(instance, endpoints);
    }
  }
  return byStandby;
}
