/**
 * Translated connections whose tracking entry has vanished. Such a connection may continue, and then its next packet makes a new
 * entry. Its FIN or reset makes none. So the flow stays open for a limited time, and gaps say that its end may be missing.
 */
import type { IpAddress } from "./address.ts";
import type { FlowKey } from "./flow.ts";
import type { KnownFlow } from "./known-flow.ts";

const minuteMs = 60_000;
/**
 * `entry`: with Linux's default keep-alive, a connection sends within this time. `ipvs`: IPVS forgets a silent connection
 * after it. `closing`: so does connection tracking after a FIN.
 */
const keptMs = { entry: 135 * minuteMs, ipvs: 15 * minuteMs, closing: minuteMs } as const;
/** A busy connection has a new entry by then, and causes no gap. */
const firstGapMs = 2_000;
const nextGapMs = minuteMs;
/** How long a drain waits for a lost flow if it has no other connections. */
const drainedMs = 10_000;

interface Lost {
  readonly key: FlowKey;
  /** These times are monotonic. */
  endMs: number;
  gapFromMs: number;
  gapDueMs: number;
}

export interface LostReview {
  /** The flows to end now. */
  readonly ended: readonly FlowKey[];
  /** By address: the monotonic time at which a gap begins that ends now. */
  readonly gaps: ReadonlyMap<IpAddress, number>;
}

export class LostFlows {
  /** The flow table bounds it. A flow that is no longer `lost` leaves at the next review. */
  readonly #flows = new Map<KnownFlow, Lost>();

  get size(): number {
    return this.#flows.size;
  }

  /** `seenMs`: the last monotonic time at which the entry surely existed. */
  add(key: FlowKey, flow: KnownFlow, seenMs: number, nowMs: number): void {
    if (flow.tracking === "lost") return;
    this.#flows.set(flow, { key, endMs: nowMs + keptMsOf(flow), gapFromMs: seenMs, gapDueMs: nowMs + firstGapMs });
    flow.changeTracking("vanished");
  }

  /** A drain that has no other connection waits only briefly for lost ones. */
  hurry(address: IpAddress, nowMs: number): void {
    for (const lost of this.#flows.values())
      if (lost.key.address === address) lost.endMs = Math.min(lost.endMs, nowMs + drainedMs);
  }

  review(nowMs: number): LostReview {
    const ended: FlowKey[] = [];
    const due = new Set<IpAddress>();
    for (const [flow, lost] of this.#flows) {
      if (flow.tracking !== "lost") this.#flows.delete(flow);
      else if (nowMs >= lost.gapDueMs || nowMs >= lost.endMs) due.add(lost.key.address);
    }
    const gaps = new Map<IpAddress, number>();
    for (const [flow, lost] of due.size === 0 ? [] : this.#flows) {
      const { address } = lost.key;
      if (!due.has(address)) continue;
      gaps.set(address, Math.min(gaps.get(address) ?? Infinity, lost.gapFromMs));
      lost.gapFromMs = nowMs;
      lost.gapDueMs = nowMs + nextGapMs;
      if (nowMs >= lost.endMs && this.#flows.delete(flow)) ended.push(lost.key);
    }
    return { ended, gaps };
  }
}

function keptMsOf({ state, evidence }: KnownFlow): number {
  return state === "closing" ? keptMs.closing : evidence === "ipvs" ? keptMs.ipvs : keptMs.entry;
}
