/**
 * Measures the longest silence that a switch has caused in the traffic of flows, in addition to the pauses that they
 * have anyway. Pure.
 *
 * The input is samples of how long each flow has been silent. A silence is the time between two packets. It is
 * attributed to the switch if it overlaps the time from arming until {@link settleMs} after the return traffic has
 * moved. All other silences show the flow's normal pauses. Sampling may miss part of a silence, but never overstates it
 * (SPEC R10).
 */

/** A flow is measured only if a packet of it arrived within this time before arming. */
const activeMs = 1_000;
/** Silences that begin later than this after the switch are not attributed to it. */
const settleMs = 100;
/** Number of observed packets after which a flow's normal pauses are known. */
const arrivalsMin = 3;
/**
 * The kernel reports idle times in steps of its clock tick. Only a larger difference shows that a packet has arrived.
 */
const tickMs = 4;

export interface SilenceSample {
  readonly flow: bigint;
  readonly idleMs: number;
}

interface FlowSilence {
  lastArrivalMs: number;
  arrivals: number;
  ownMs: number;
  switchMs: number;
  active: boolean;
  arrivedAfter: boolean;
}

export class SilenceMeter {
  readonly #flows = new Map<bigint, FlowSilence>();
  #armedMs: number | undefined;
  #switchedMs: number | undefined;

  /** Attributes silences to the switch from now on. */
  arm(nowMs: number): void {
    if (this.#armedMs !== undefined) return;
    this.#armedMs = nowMs;
    for (const flow of this.#flows.values()) flow.active = nowMs - flow.lastArrivalMs <= activeMs;
  }

  /** Records that the return traffic has moved. */
  switched(nowMs: number): void {
    this.arm(nowMs);
    this.#switchedMs ??= nowMs;
  }

  note(samples: Iterable<SilenceSample>, nowMs: number): void {
    for (const { flow: key, idleMs } of samples) {
      const arrivalMs = nowMs - idleMs;
      const flow = this.#flows.get(key) ?? this.#add(key, arrivalMs);
      if (arrivalMs > flow.lastArrivalMs + tickMs) {
        flow.lastArrivalMs = arrivalMs;
        flow.arrivals++;
        if (this.#switchedMs !== undefined && arrivalMs > this.#switchedMs) flow.arrivedAfter = true;
      }
      if (this.#isOfSwitch(flow.lastArrivalMs, nowMs)) flow.switchMs = Math.max(flow.switchMs, idleMs);
      else flow.ownMs = Math.max(flow.ownMs, idleMs);
    }
  }

  /** True if a packet of every measured flow has arrived since the switch. */
  get complete(): boolean {
    return this.#counting().every((flow) => flow.arrivedAfter);
  }

  /** Longest silence caused by the switch; undefined if there is no active flow whose normal pauses are known. */
  get longestMs(): number | undefined {
    const counting = this.#counting();
    if (counting.length === 0) return undefined;
    return Math.max(0, ...counting.map((flow) => flow.switchMs - flow.ownMs));
  }

  #counting(): FlowSilence[] {
    return [...this.#flows.values()].filter((flow) => flow.active && flow.arrivals >= arrivalsMin);
  }

  /** Flows that first appear after arming are not measured. */
  #add(key: bigint, lastArrivalMs: number): FlowSilence {
    const flow = { lastArrivalMs, arrivals: 0, ownMs: 0, switchMs: 0, active: false, arrivedAfter: false };
    this.#flows.set(key, flow);
    return flow;
  }

  #isOfSwitch(sinceMs: number, nowMs: number): boolean {
    if (this.#armedMs === undefined || nowMs < this.#armedMs) return false;
    return this.#switchedMs === undefined || sinceMs <= this.#switchedMs + settleMs;
  }
}
