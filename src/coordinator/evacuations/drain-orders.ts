/** Tells the agents of draining instances that their addresses have left, and when to run their hooks (SPEC V32). Notes who may leave. */
import { type HostDrain, hostDrainOf, isReadyToLeave } from "../../core/evacuation/drain-view.ts";
import type { EvacuationRecord } from "../../core/evacuation/progress.ts";
import { isHookDue } from "../../core/maintenance/drain-hook.ts";
import { isSourceLost } from "../../core/remap/phase.ts";
import type { RemapState } from "../../core/remap/record.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { ClusterState } from "../state/cluster-state.ts";

interface Watched extends HostDrain {
  /** Since when the targets have had all addresses and have passed the checks, monotonic milliseconds. */
  movedMs?: number | undefined;
  /** Absent until the addresses have left. */
  isHookDue?: boolean | undefined;
}

export class DrainOrders {
  readonly #cluster: ClusterState;
  readonly #clock: Clock;
  readonly #drains = new Map<string, Watched>();

  constructor(cluster: ClusterState, clock: Clock) {
    this.#cluster = cluster;
    this.#clock = clock;
  }

  /** `own`: the instance's evacuations, oldest first. */
  note(instance: string, own: readonly EvacuationRecord[]): void {
    const drain = hostDrainOf(own);
    const before = this.#drains.get(instance);
    if (drain === undefined) this.#drains.delete(instance);
    else this.#drains.set(instance, before?.id === drain.id ? { ...before, ...drain } : drain);
    if (drain === undefined || drain.isShutdown) this.#cluster.awaitingClients.delete(instance);
    else this.#cluster.awaitingClients.add(instance);
    if (before?.id !== drain?.id) this.#cluster.setHostDrain(instance, undefined);
  }

  review(): void {
    this.#cluster.readyToLeave.clear();
    for (const [instance, drain] of this.#drains) {
      this.#advance(instance, drain);
      const { id, isHookDue } = drain;
      this.#cluster.setHostDrain(instance, isHookDue === undefined ? undefined : { id, isHookDue });
      if (this.#isReadyToLeave(instance, drain)) this.#cluster.readyToLeave.add(instance);
    }
  }

  #isReadyToLeave(instance: string, drain: HostDrain): boolean {
    const cluster = this.#cluster;
    const node = cluster.nodes.get(instance);
    if (node === undefined) return false;
    const open = cluster.openRemapsAt(instance).map(({ record }) => record);
    const own = [...drain.remaps].flatMap((id) => cluster.remaps.get(id)?.record ?? []);
    return isReadyToLeave(drain, {
      isCordoned: cluster.inventory.cordoned.has(instance),
      isInUse: cluster.heldBy(instance).length > 0 || open.some(({ source }) => source === instance),
      wasLost: own.some(isSourceLost),
      lastSeenMs: node.lastSeenMs,
    });
  }

  /** An order outlasts the remaps, so that the drain can still report how the hook has ended. */
  #advance(instance: string, drain: Watched): void {
    const cluster = this.#cluster;
    const [held] = cluster.heldBy(instance);
    const open = held === undefined ? cluster.openRemapsAt(instance) : [];
    if (held !== undefined || !open.every((state) => hasLeft(instance, state))) {
      drain.movedMs = undefined;
      drain.isHookDue = undefined;
      return;
    }
    if (drain.isHookDue || !open.some(({ record }) => drain.remaps.has(record.id))) return;
    const nowMs = this.#clock.monotonicMs();
    const awaitsTarget = open.some(({ live }) => live.waits.some(({ kind }) => kind === "check" || kind === "share"));
    drain.movedMs = awaitsTarget ? undefined : (drain.movedMs ?? nowMs);
    // The addresses can't come back at a shutdown, so no client is awaited then.
    const clients = drain.isShutdown ? [] : (cluster.drainView(instance).movedClients ?? []);
    drain.isHookDue = drain.movedMs !== undefined && isHookDue(clients, nowMs - drain.movedMs);
  }
}

/** A remap that has brought an address here may still drain its own source after the address has moved on. */
function hasLeft(instance: string, { record: { source, target, phase } }: RemapState): boolean {
  return phase.kind === "draining" || phase.kind === "finalizing" || ![source, target].includes(instance);
}
