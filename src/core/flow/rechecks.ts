/**
 * The queue of flows whose sockets the agent must check again. An event causes a look-up at once, and further ones at
 * growing intervals while the flow is unsettled. Later, the regular comparison finds its end.
 */
import { type FlowKey, flowKeyText } from "./flow.ts";
import type { ConntrackRecord } from "./observe.ts";

export interface Recheck {
  readonly key: FlowKey;
  /** Monotonic time of the event that has caused it. Undefined if a comparison has found a difference. */
  readonly eventMs: number | undefined;
  /** The event that is the flow's end if its socket is gone. */
  ending?: ConntrackRecord | undefined;
  /** Wall-clock time at which the entry has shown a connection whose handshake it had hidden. */
  readonly hiddenAtMs?: number | undefined;
  /** An entry that may have hidden a handshake is gone. */
  readonly followsRemoval?: boolean | undefined;
}

/** Times between two look-ups. */
const pausesMs = [250, 250, 500, 1_000, 2_000, 4_000];
/** The regular comparison finds the flows that exceed this number. */
const rechecksMax = 200_000;

interface Waiting extends Recheck {
  readonly name: string;
  attempts: number;
  dueMs: number;
}

export class RecheckQueue {
  readonly #byName = new Map<string, Waiting>();
  /** By the number of attempts. Each queue has one pause, so it is in the order of the due times. */
  readonly #queues = [0, ...pausesMs].map(() => new Set<Waiting>());

  get size(): number {
    return this.#byName.size;
  }

  /** Infinity if nothing waits. */
  get dueMs(): number {
    return Math.min(...this.#queues.map(([first]) => first?.dueMs ?? Infinity));
  }

  get(key: FlowKey): Recheck | undefined {
    return this.#byName.size === 0 ? undefined : this.#byName.get(flowKeyText(key));
  }

  /** An event replaces the flow's earlier recheck, and a comparison does not. */
  add({ key, eventMs, ending, hiddenAtMs, followsRemoval }: Recheck, nowMs: number): void {
    const name = flowKeyText(key);
    const earlier = this.#byName.get(name);
    if (earlier === undefined ? this.#byName.size >= rechecksMax : eventMs === undefined) return;
    if (earlier !== undefined) this.#queues[earlier.attempts]?.delete(earlier);
    const waiting = {
      key,
      eventMs,
      ending,
      hiddenAtMs: hiddenAtMs ?? earlier?.hiddenAtMs,
      followsRemoval: followsRemoval ?? earlier?.followsRemoval,
      name,
      attempts: 0,
      dueMs: nowMs,
    };
    this.#byName.set(name, waiting);
    this.#queues[0]?.add(waiting);
  }

  settle(key: FlowKey): void {
    const waiting = this.get(key) as Waiting | undefined;
    if (waiting === undefined) return;
    this.#byName.delete(waiting.name);
    this.#queues[waiting.attempts]?.delete(waiting);
  }

  /** Those with the fewest attempts come first. They stay due until {@link reschedule} or {@link settle}. */
  due(nowMs: number, countMax: number): Recheck[] {
    const due: Recheck[] = [];
    for (const queue of this.#queues)
      for (const waiting of queue) {
        if (waiting.dueMs > nowMs || due.length === countMax) break;
        due.push(waiting);
      }
    return due;
  }

  /** False if a later event has replaced or settled the recheck. */
  isCurrent(recheck: Recheck): boolean {
    return this.#byName.get((recheck as Waiting).name) === recheck;
  }

  /** Schedules the next look-up of a flow that is still unsettled, if one is left. */
  reschedule(recheck: Recheck, nowMs: number): void {
    const waiting = recheck as Waiting;
    const pauseMs = recheck.eventMs === undefined ? undefined : pausesMs[waiting.attempts];
    this.#queues[waiting.attempts]?.delete(waiting);
    if (pauseMs === undefined) this.#byName.delete(waiting.name);
    else {
      waiting.dueMs = nowMs + pauseMs;
      this.#queues[++waiting.attempts]?.add(waiting);
    }
  }
}
