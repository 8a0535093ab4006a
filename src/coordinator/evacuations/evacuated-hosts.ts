/** Orders the agents of evacuated instances to hand over their shards, and withdraws that order. */
import { type EvacuationRecord, keepsShardsAway } from "../../core/evacuation/progress.ts";
import type { ClusterState } from "../state/cluster-state.ts";

export class EvacuatedHosts {
  readonly #cluster: ClusterState;
  /** By instance, its newest evacuation, while that keeps the shards away. */
  readonly #records = new Map<string, EvacuationRecord>();

  constructor(cluster: ClusterState) {
    this.#cluster = cluster;
  }

  /** What the first record of an evacuation stores about this instance. */
  fieldsOf(source: string): Pick<EvacuationRecord, "hostingBoot"> {
    const boot = this.#cluster.nodes.get(source)?.hello?.boot;
    const isHosting = this.#cluster.world.agents.get(source)?.status.hosting !== undefined;
    return isHosting && boot !== undefined ? { hostingBoot: boot } : {};
  }

  /** Takes every version of every record. `isNew`: it is the first one of its evacuation. */
  note(record: EvacuationRecord, isNew: boolean): void {
    const before = this.#records.get(record.source);
    // A drained host may evacuate itself once more at its shutdown.
    const staysDrained = before?.drain !== undefined && record.drain === undefined && !record.undo;
    if ((isNew && !staysDrained) || before?.id === record.id) this.#apply(record);
  }

  /** Notices agents that have restarted, and addresses that have come back. */
  review(): void {
    for (const record of this.#records.values()) this.#apply(record);
  }

  #apply(record: EvacuationRecord): void {
    const { source } = record;
    const boot = this.#cluster.nodes.get(source)?.hello?.boot;
    const [held] = this.#cluster.heldBy(source);
    const isEvacuated = keepsShardsAway(record, boot, held !== undefined, this.#cluster.inventory.cordoned.has(source));
    if (isEvacuated) this.#records.set(source, record);
    else this.#records.delete(source);
    this.#cluster.setEvacuated(source, isEvacuated);
  }
}
