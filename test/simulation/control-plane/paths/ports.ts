/** The ports of the trackers and coordinators, and the faults on the way to them. Each control host has both services. */
import { callDeadlineMs } from "../../../../src/cluster/reach/callers.ts";
import type { ServiceCaller } from "../../../../src/cluster/reach/reach-watch.ts";
import type { PathFault } from "../../../../src/core/api/reach.ts";
import type { Clock } from "../../../../src/runtime/clock.ts";
import type { World } from "../world.ts";

export const [coordinatorPort, trackerPort] = [7400, 7410];

export interface Obstruction {
  readonly from: readonly string[];
  /** Each is host:port. */
  readonly to: readonly string[];
  readonly fault: PathFault;
  readonly sinceMs: number;
  readonly untilMs: number;
}

export class Ports {
  readonly obstructions: Obstruction[] = [];
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  /** Every shard has its copies at these hosts. */
  get trackerHosts(): readonly string[] {
    return this.#world.layout.coordinators.slice(0, 2);
  }

  /** `agoMs`: also one that has ended so recently. */
  obstruction(from: string, endpoint: string, agoMs = 0): Obstruction | undefined {
    const nowMs = this.#world.clock.monotonicMs();
    return this.obstructions.find(
      (one) => nowMs - agoMs < one.untilMs && one.from.includes(from) && one.to.includes(endpoint),
    );
  }

  /** Time until the host reaches a tracker again; 0 if it does. */
  trackersAwayMs(from: string): number {
    const nowMs = this.#world.clock.monotonicMs();
    const backMs = this.trackerHosts.map((host) => this.obstruction(from, `${host}:${trackerPort}`)?.untilMs ?? nowMs);
    return Math.min(...backMs) - nowMs;
  }

  /** A call takes three round trips, as one with a handshake does. */
  callerAt(from: string, clock: Clock): ServiceCaller {
    const { network } = this.#world;
    return {
      call: async ({ endpoint }, signal) => {
        const fault = this.obstruction(from, endpoint)?.fault;
        const [host = ""] = endpoint.split(":");
        const tookMs = Array.from({ length: 6 }, () => network.travelMs(from, host)).reduce((sum, ms) => sum + ms);
        const isLate = tookMs > callDeadlineMs || (fault !== undefined && fault !== "refused");
        await clock.sleep(isLate ? callDeadlineMs : tookMs, signal);
        return fault ?? (isLate ? "no-answer" : undefined);
      },
      [Symbol.dispose]() {},
    };
  }
}
