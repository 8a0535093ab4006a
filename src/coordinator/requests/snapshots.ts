/** Brings the trackers up to date about an address whose instances publish their flows only on request. */

import { logCommand } from "../../core/api/log-command.ts";
import { accept, type Result, reject } from "../../core/api/result.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { BarrierRequest } from "../../core/node/state.ts";
import { hasPart } from "../../core/remap/projection.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { TrackerQueries } from "../dependencies.ts";
import type { WatchedNodes } from "../failovers/watched-nodes.ts";
import type { ClusterState } from "../state/cluster-state.ts";

export interface SnapshotsParts {
  readonly cluster: ClusterState;
  readonly nodes: Pick<WatchedNodes, "ask">;
  readonly tracker: Pick<TrackerQueries, "barrier">;
  readonly newId: () => string;
  readonly clock: Clock;
  /** Aborts when the leadership ends. */
  readonly signal: AbortSignal;
}

const deadlineMs = 8_000;
const lookMs = 10;

export class Snapshots {
  readonly #parts: SnapshotsParts;
  /** Callers share the snapshot that is under way, so an agent lists an address once at a time. */
  readonly #taking = new Map<IpAddress, Promise<Result<void>>>();

  constructor(parts: SnapshotsParts) {
    this.#parts = parts;
  }

  /** Leaves out agents that are not connected or can't publish. The list of instances names them. */
  take(address: IpAddress): Promise<Result<void>> {
    const taking = this.#taking.get(address) ?? this.#takeAll(address).finally(() => this.#taking.delete(address));
    this.#taking.set(address, taking);
    return taking;
  }

  async #takeAll(address: IpAddress): Promise<Result<void>> {
    const { cluster, newId } = this.#parts;
    const remaps = cluster.addressRemaps(address);
    const asked = [...cluster.world.agents.values()].filter(
      ({ name, connected, status }) =>
        status.tracking?.bySnapshot && connected && !status.flowsUnpublished && remaps && hasPart(name, remaps),
    );
    const results = await Promise.all(
      asked.map(({ name }) => this.#takeOne(name, { id: `flows.${newId()}`, address, snapshot: true })),
    );
    return results.find(({ ok }) => !ok) ?? accept(undefined);
  }

  async #takeOne(name: string, request: BarrierRequest): Promise<Result<void>> {
    const { cluster, nodes, tracker, clock } = this.#parts;
    const signal = clock.timeout(deadlineMs, this.#parts.signal);
    const report = () => cluster.world.agents.get(name)?.status.barriers.find(({ id }) => id === request.id);
    using _request = nodes.ask(name, request);
    try {
      while (report() === undefined) await clock.sleep(lookMs, signal);
      await tracker.barrier(report()?.positions ?? [], signal);
      return accept(undefined);
    } catch {
      const what = `the snapshot of the connections of ${request.address} at ${name}`;
      return report() === undefined
        ? reject({
            code: "NODE_TIMEOUT",
            message: `${what} was not published in time: read its agent's log with  ${logCommand("agent")}`,
          })
        : reject({ code: "TRACKER_BEHIND", message: `the trackers have not applied ${what}: try again` });
    }
  }
}
