/**
 * Computes each shard's own order of members. A member that joins or goes does not change the order of the others.
 *
 * The number of points per member is set explicitly. By default, `hashring` divides the points by weight, and rounding
 * removes one point from each member in clusters of 7, 14, 28 and some other sizes. That would move shards between
 * existing members.
 */
import HashRing from "hashring";

/**
 * `hashring` uses a given number of vnodes as it is only if it differs from the default of 40. Each vnode gives four
 * points.
 */
const pointsPerMember = 41;

/** The ring uses names as keys of an object, but a member's name may be a number or `__proto__`. */
const prefix = "member ";

export class Ring {
  readonly #members: number;
  readonly #ring: HashRing;
  readonly #ranks = new Map<number, ReadonlyMap<string, number>>();

  /** `members` must be distinct. */
  constructor(members: readonly string[]) {
    this.#members = members.length;
    const points = members.toSorted().map((name) => [prefix + name, { vnodes: pointsPerMember }] as const);
    this.#ring = new HashRing(Object.fromEntries(points));
  }

  /**
   * Returns the position of each member in the shard's order, from 0. The shard goes to the first member with room.
   */
  ranks(shard: number): ReadonlyMap<string, number> {
    const known = this.#ranks.get(shard);
    if (known !== undefined) return known;
    const order = this.#ring.range(`shard ${shard}`, this.#members);
    const ranks = new Map(order.map((name, rank) => [name.slice(prefix.length), rank]));
    this.#ranks.set(shard, ranks);
    return ranks;
  }
}
