/**
 * Filters the flows that two shards report while they move from one to the other. If the layout is not changing,
 * nothing is remembered.
 */
import { type Flow, flowKeyText } from "../../../core/flow/flow.ts";
import { type Layout, shardUnder } from "../../../core/flow/layout.ts";

/**
 * Moving flows that are remembered, about 100 bytes each. Further flows may be listed twice, or reported out of order.
 */
const movingFlowsMax = 1_000_000;

type Moving = Pick<Layout, "buckets" | "before">;

function placesOf({ key }: Flow, { buckets, before = buckets }: Moving, shards: number) {
  // Nothing moves, so the places don't matter. Finding them would take two hashes for each flow.
  if (before === buckets) return { now: 0, before: 0 };
  return { now: shardUnder(key, buckets, shards), before: shardUnder(key, before, shards) };
}

function textOf({ owner, key }: Flow): string {
  return `${owner} ${flowKeyText(key)}`;
}

/** For a list that asks the old shards before the new ones. */
export class ListedFlows {
  readonly #layout: Moving;
  readonly #shards: number;
  readonly #listed = new Set<string>();

  constructor(layout: Moving, shards: number) {
    this.#layout = layout;
    this.#shards = shards;
  }

  get size(): number {
    return this.#listed.size;
  }

  /** False: another shard has listed the flow. */
  isNew(flow: Flow, shard: number): boolean {
    const { now, before } = placesOf(flow, this.#layout, this.#shards);
    if (now === before) return true;
    const text = textOf(flow);
    if (this.#listed.has(text)) return false;
    if (shard === before && this.#listed.size < movingFlowsMax) this.#listed.add(text);
    return true;
  }
}

/**
 * For a watch. Events of different shards are not ordered, so a late event of one shard may be older than an event of
 * another.
 */
export class WatchedFlows {
  readonly #layout: Moving;
  readonly #shards: number;
  /** Live flows as reported by their new shard. */
  readonly #living = new Map<string, Flow>();

  constructor(layout: Moving, shards: number) {
    this.#layout = layout;
    this.#shards = shards;
  }

  get size(): number {
    return this.#living.size;
  }

  /** False if the old shard reports the end of a connection whose ports a later connection already uses. */
  isCurrent(flow: Flow, shard: number): boolean {
    const { now, before } = placesOf(flow, this.#layout, this.#shards);
    if (now === before) return true;
    const text = textOf(flow);
    const living = this.#living.get(text);
    if (flow.state === "closed") {
      if (shard !== now) return living === undefined || !isLater(living, flow);
      this.#living.delete(text);
    } else if (shard === now && (living !== undefined || this.#living.size < movingFlowsMax)) {
      this.#living.set(text, flow);
    }
    return true;
  }
}

function isLater(one: Flow, other: Flow): boolean {
  return one.generation > other.generation || one.openedAtMs > other.openedAtMs;
}
