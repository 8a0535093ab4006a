/** Adds up connection events by client, port or end, in bounded memory. Pure. */
import type {
  ConnectionClosed,
  ConnectionEvent,
  ConnectionGap,
  ConnectionOpened,
} from "../../../src/core/api/connection-events.ts";
import type { Grouping } from "./selection.ts";

export interface Totals {
  opened: number;
  closed: number;
  /** Closed connections whose bytes the kernel has not counted. */
  withoutBytes: number;
  /** Of the other closed connections. */
  bytesIn: number;
  bytesOut: number;
}

export interface Summary {
  readonly by: Grouping;
  /** Those with the most connections first. */
  readonly groups: readonly (readonly [name: string, totals: Totals])[];
  /** The sum of the groups that are not listed. */
  readonly others: Totals | undefined;
  /** Some groups found no room, so `others` may hide larger ones than those that are listed. */
  readonly hasOverflowed: boolean;
  /** The first ones. */
  readonly gaps: readonly ConnectionGap[];
  readonly gapCount: number;
}

/** They take about 40 MB. */
export const groupsMax = 250_000;
const gapsMax = 100;

/** Undefined: the event belongs to no group. */
const groupOf: Readonly<Record<Grouping, (event: ConnectionOpened | ConnectionClosed) => string | undefined>> = {
  peer: ({ peer }) => peer,
  // The own port of an outgoing connection is random.
  port: ({ protocol, port, peerPort, direction }) =>
    direction === "out" ? `out:${protocol}/${peerPort}` : `${protocol}/${port}`,
  end: (event) => (event.event === "closed" ? event.end : undefined),
};

const noTotals = (): Totals => ({ opened: 0, closed: 0, withoutBytes: 0, bytesIn: 0, bytesOut: 0 });

export class Summariser {
  readonly #by: Grouping;
  readonly #capacity: number;
  readonly #groups = new Map<string, Totals>();
  readonly #gaps: ConnectionGap[] = [];
  #overflow: Totals | undefined;
  #gapCount = 0;

  constructor(by: Grouping, capacity: number = groupsMax) {
    this.#by = by;
    this.#capacity = capacity;
  }

  add(event: ConnectionEvent): void {
    if (event.event === "gap") {
      if (this.#gapCount++ < gapsMax) this.#gaps.push(event);
      return;
    }
    const name = groupOf[this.#by](event);
    if (name === undefined) return;
    const totals = this.#totalsOf(name);
    totals[event.event]++;
    if (event.event === "opened") return;
    if (event.bytesIn === undefined || event.bytesOut === undefined) totals.withoutBytes++;
    totals.bytesIn += event.bytesIn ?? 0;
    totals.bytesOut += event.bytesOut ?? 0;
  }

  /** `limit`: of the listed groups; 0 for all. */
  summary(limit: number): Summary {
    const size = ({ opened, closed }: Totals): number => Math.max(opened, closed);
    const groups = [...this.#groups].sort(([a, left], [b, right]) => size(right) - size(left) || (a < b ? -1 : 1));
    const rest = groups.splice(limit || groups.length).map(([, totals]) => totals);
    if (this.#overflow !== undefined) rest.push(this.#overflow);
    const others = rest.length === 0 ? undefined : rest.reduce(addTo, noTotals());
    const hasOverflowed = this.#overflow !== undefined;
    return { by: this.#by, groups, others, hasOverflowed, gaps: this.#gaps, gapCount: this.#gapCount };
  }

  /** A group is either complete or not listed at all. */
  #totalsOf(name: string): Totals {
    const known = this.#groups.get(name);
    if (known !== undefined) return known;
    if (this.#groups.size < this.#capacity) {
      const totals = noTotals();
      this.#groups.set(name, totals);
      return totals;
    }
    this.#overflow ??= noTotals();
    return this.#overflow;
  }
}

function addTo(sum: Totals, totals: Totals): Totals {
  for (const field of Object.keys(sum) as (keyof Totals)[]) sum[field] += totals[field];
  return sum;
}

/** Only a `closed` has bytes, and a gap may hide some. */
export function hasAllBytes({ opened, closed, withoutBytes }: Totals, { gapCount }: Summary): boolean {
  return withoutBytes === 0 && opened <= closed && gapCount === 0;
}
