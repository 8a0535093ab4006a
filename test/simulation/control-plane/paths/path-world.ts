/** A world whose agents and coordinators run the real watch of their services. The gossip is a list that all of them share. */
import pino from "pino";
import { ReachReport } from "../../../../src/agent/reach-report.ts";
import { ReachWatch } from "../../../../src/cluster/reach/reach-watch.ts";
import type { WatchOrder } from "../../../../src/core/node/state.ts";
import type { NodeStatus } from "../../../../src/core/node/status.ts";
import { assignShards } from "../../../../src/core/placement/next-assignment.ts";
import { needsOfCoordinator, servicesOf } from "../../../../src/core/reach/needs.ts";
import type { ReachMember } from "../../../../src/core/reach/table.ts";
import type { Random } from "../../random.ts";
import type { Layout } from "../layout.ts";
import { SimulatedNode } from "../node.ts";
import { World } from "../world.ts";
import { coordinatorPort, Ports, trackerPort } from "./ports.ts";

const log = pino({ level: "silent" });
const shards = 8;

export class PathWorld extends World {
  readonly ports = new Ports(this);
  readonly #watches = new Map<string, ReachWatch>();

  constructor(layout: Layout, random: Random) {
    super(layout, random, (world, name, number) => new CallingAgent(world as PathWorld, name, number));
    const trackers = this.ports.trackerHosts.map((host) => ({
      name: `${host}-tracker`,
      endpoint: `${host}:${trackerPort}`,
    }));
    const assignment = assignShards(1n, shards, trackers);
    const members = (): ReachMember[] => [
      ...trackers.map(({ name, endpoint }) => memberOf(name, "tracker", endpoint, [])),
      ...layout.coordinators.map((name) =>
        memberOf(name, "coordinator", `${name}:${coordinatorPort}`, this.#watches.get(name)?.unreached),
      ),
    ];
    this.services = { members, assignment: () => assignment };
    this.trackersAwayMs = (host) => this.ports.trackersAwayMs(host);
    for (const name of layout.coordinators) {
      const clock = this.clock.fork();
      const needs = () => needsOfCoordinator(servicesOf(members(), assignment), `${name}:${coordinatorPort}`);
      this.#watches.set(name, new ReachWatch({ needs, callerOf: () => this.ports.callerAt(name, clock), clock, log }));
    }
  }
}

function memberOf(name: string, role: string, grpc: string, unreached: ReachMember["unreached"]): ReachMember {
  return { name, roles: [role], state: "alive", services: { grpc }, gossip: grpc, unreached };
}

/** It loads the flows of an address only while it reaches a tracker. */
class CallingAgent extends SimulatedNode {
  readonly #world: PathWorld;
  readonly #loaded = new Set<string>();
  #reach: ReachReport | undefined;

  constructor(world: PathWorld, name: string, number: number) {
    super(world, name, "agent", number);
    this.#world = world;
  }

  override start(): void {
    super.start();
    const { clock, name } = this;
    const callerOf = () => this.#world.ports.callerAt(name, clock);
    this.#reach = new ReachReport(
      (needs) => new ReachWatch({ needs, callerOf, onChange: () => this.report(), clock, log }),
    );
  }

  override watch(order: WatchOrder): void {
    this.#reach?.watch(order);
    super.watch(order);
  }

  override status(): NodeStatus {
    const status = super.status();
    if (this.#world.ports.trackersAwayMs(this.name) === 0) for (const { id } of status.loads) this.#loaded.add(id);
    return { ...status, ...this.#reach?.report(), loads: status.loads.filter(({ id }) => this.#loaded.has(id)) };
  }
}
