/**
 * The next assignment while it is being computed: the holders of each shard, the number of copies of each member, and
 * the changes so far.
 *
 * Invariants: a shard never has both copies on one member, and {@link Draft.moves} contains every change with its
 * reason.
 */
import { holdersOf, type ShardHolders, type TrackerMember } from "./assignment.ts";
import { type Candidate, type MemberFault, takesShards } from "./candidate.ts";
import { isShedding } from "./load-history.ts";
import type { CopyMove, MoveReason } from "./move.ts";
import { resolveReserves } from "./reserve.ts";
import { Ring } from "./ring.ts";
import { type Shares, sharesOf } from "./share.ts";
import type { Situation } from "./situation.ts";

interface Copies {
  primary?: string;
  standby?: string;
}

export class Draft {
  readonly situation: Situation;
  /** By name, in alphabetical order. */
  readonly members: ReadonlyMap<string, Candidate>;
  /** Shares of the members that keep shards. */
  readonly shares: Shares;
  /** All changes so far. */
  readonly moves: CopyMove[] = [];
  readonly #holders: Copies[];
  readonly #copies = new Map<string, number>();
  readonly #primaries = new Map<string, number>();
  readonly #caughtUp: ReadonlyMap<string, ReadonlySet<number> | undefined>;
  readonly #touched = new Set<number>();
  #handoffs: number;
  #ring: Ring | undefined;

  constructor(situation: Situation) {
    const { candidates, previous, shards, policy } = situation;
    this.situation = situation;
    const sorted = resolveReserves(situation).toSorted((a, b) => (a.name < b.name ? -1 : 1));
    this.members = new Map(sorted.map((candidate) => [candidate.name, candidate]));
    if (this.members.size !== candidates.length) throw new RangeError("two members have the same name");
    const staying = sorted.filter(
      ({ name, hosting, fault }) => hosting !== "draining" && fault === undefined && !isShedding(situation.loads, name),
    );
    this.shares = sharesOf(staying.length > 0 ? staying : sorted, shards, policy.slack);
    this.#caughtUp = new Map(sorted.map(({ name, caughtUp }) => [name, caughtUp && new Set(caughtUp)]));
    this.#holders = Array.from({ length: shards }, (_, shard) => namesOf(previous?.holders[shard]));
    for (const { primary, standby } of this.#holders) {
      this.#count(primary, 1, this.#copies, this.#primaries);
      this.#count(standby, 1, this.#copies);
    }
    this.#handoffs = this.#holders.filter((_, shard) => this.#isBeingCopied(shard)).length;
  }

  get shards(): number {
    return this.#holders.length;
  }

  get handoffsLeft(): number {
    return Math.max(0, this.situation.policy.handoffsMax - this.#handoffs);
  }

  recipients(): Candidate[] {
    return [...this.members.values()].filter((member) => this.accepts(member));
  }

  /** True if the member can be given a copy now. */
  accepts(member: Candidate): boolean {
    const isBehind = (shard: number): boolean => this.holds(member.name, shard) && !this.isCaughtUp(member.name, shard);
    return takesShards(member) && !(member.isOnTrial && this.#holders.some((_, shard) => isBehind(shard)));
  }

  primaryOf(shard: number): string | undefined {
    return this.#holders[shard]?.primary;
  }

  standbyOf(shard: number): string | undefined {
    return this.#holders[shard]?.standby;
  }

  holds(name: string, shard: number): boolean {
    return this.primaryOf(shard) === name || this.standbyOf(shard) === name;
  }

  copies(name: string): number {
    return this.#copies.get(name) ?? 0;
  }

  primaries(name: string): number {
    return this.#primaries.get(name) ?? 0;
  }

  /** Returns the position of each member in the shard's own order. */
  ranks(shard: number): ReadonlyMap<string, number> {
    this.#ring ??= new Ring([...this.members.keys()]);
    return this.#ring.ranks(shard);
  }

  /** Returns for how long the shard has had the same holders. */
  restedMs(shard: number): number {
    return this.situation.nowMs - (this.situation.movedAtMs.get(shard) ?? Number.NEGATIVE_INFINITY);
  }

  /**
   * True if the member's copy has caught up. If the member does not report this, it is derived from how long it has
   * held the copy.
   */
  isCaughtUp(name: string, shard: number): boolean {
    const { policy } = this.situation;
    const holds = this.holds(name, shard);
    const known = this.#caughtUp.get(name);
    if (known === undefined) return holds && this.#heldMs(name, shard) >= policy.handoffMs;
    return (
      known.has(shard) && (!holds || this.#hasCurrentReport(name, shard) || this.#heldMs(name, shard) >= policy.toldMs)
    );
  }

  /** True if the shard has two copies that are not being made, so that one of them can be moved. */
  isSettled(shard: number): boolean {
    const { primary, standby } = this.#holders[shard] ?? {};
    if (primary === undefined || standby === undefined || this.#touched.has(shard)) return false;
    return this.members.has(primary) && this.#mayWork(standby, shard) && this.isCaughtUp(standby, shard);
  }

  /** The fault for which the member must give up its copy of the shard, if there is one. */
  faultOf(name: string, shard: number): MemberFault | undefined {
    const fault = this.members.get(name)?.fault;
    return fault?.kind === "copy-stalled" && this.isCaughtUp(name, shard) ? undefined : fault;
  }

  isPinnedTo(name: string, shard: number): boolean {
    return this.situation.pins.get(shard) === name;
  }

  /** Makes another member the primary. The previous primary loses its copy. */
  setPrimary(shard: number, to: string, reason: MoveReason): void {
    const copies = this.#touch(shard);
    this.#move(shard, "primary", copies.primary, to, reason);
    this.#count(copies.primary, -1, this.#copies, this.#primaries);
    if (copies.standby === to) {
      delete copies.standby;
      this.#count(to, -1, this.#copies);
    }
    copies.primary = to;
    this.#count(to, 1, this.#copies, this.#primaries);
  }

  /** Swaps the roles of primary and standby. */
  swap(shard: number, reason: MoveReason): void {
    const copies = this.#touch(shard);
    const { primary, standby } = copies;
    if (primary === undefined || standby === undefined)
      throw new Error(`shard ${shard} does not have two copies to swap`);
    this.#move(shard, "primary", primary, standby, reason);
    this.#count(primary, -1, this.#primaries);
    this.#count(standby, 1, this.#primaries);
    copies.primary = standby;
    copies.standby = primary;
  }

  setStandby(shard: number, to: string | undefined, reason: MoveReason): void {
    const copies = this.#touch(shard);
    if (copies.primary === to) throw new Error(`shard ${shard} would have both copies on ${to}`);
    this.#move(shard, "standby", copies.standby, to, reason);
    this.#count(copies.standby, -1, this.#copies);
    this.#count(to, 1, this.#copies);
    if (to === undefined) delete copies.standby;
    else copies.standby = to;
    if (to !== undefined) this.#handoffs++;
  }

  /** Moves a copy to another member. If it is the primary, the standby is promoted first. */
  moveCopy(shard: number, from: string, to: string, reason: MoveReason): void {
    if (this.primaryOf(shard) === from) this.swap(shard, { kind: "promoted", insteadOf: from, cause: reason });
    this.setStandby(shard, to, reason);
  }

  renew(shard: number, role: "primary" | "standby", name: string): void {
    this.#move(shard, role, name, name, { kind: "endpoint-changed" });
  }

  holders(): ShardHolders[] {
    const { previous, pins } = this.situation;
    return this.#holders.map(({ primary, standby }, shard) => {
      if (primary === undefined) throw new Error(`shard ${shard} has no primary`);
      const before = previous?.holders[shard];
      const first = this.#tracker(primary, before);
      const pinned = pins.get(shard) === primary ? { pinned: true as const } : {};
      const second = standby === undefined ? {} : { standby: this.#tracker(standby, before) };
      return { primary: first, ...second, ...pinned };
    });
  }

  #tracker(name: string, before: ShardHolders | undefined): TrackerMember {
    const member = this.members.get(name);
    if (member !== undefined) return { name, endpoint: member.endpoint };
    const known = [before?.primary, before?.standby].find((tracker) => tracker?.name === name);
    if (known === undefined) throw new Error(`${name} is neither a member nor a holder of the shard`);
    return known;
  }

  /** True if the previous epoch names this copy, and the member has reported since it adopted that epoch. */
  #hasCurrentReport(name: string, shard: number): boolean {
    const { previous } = this.situation;
    if (previous === undefined || this.members.get(name)?.reportedEpoch !== previous.epoch) return false;
    return holdersOf(previous, shard).some((holder) => holder.name === name);
  }

  #mayWork(name: string, shard: number): boolean {
    return this.members.has(name) && this.faultOf(name, shard) === undefined;
  }

  #isBeingCopied(shard: number): boolean {
    const standby = this.standbyOf(shard);
    if (standby === undefined || !this.#mayWork(standby, shard)) return false;
    return !this.isCaughtUp(standby, shard) && this.#heldMs(standby, shard) < this.situation.policy.handoffMaxMs;
  }

  /** 0 for a copy that this draft has assigned. */
  #heldMs(name: string, shard: number): number {
    const { primary, standby } = namesOf(this.situation.previous?.holders[shard]);
    if (name !== primary && name !== standby) return 0;
    return this.situation.nowMs - (this.situation.heldSinceMs.get(shard)?.get(name) ?? Number.NEGATIVE_INFINITY);
  }

  #touch(shard: number): Copies {
    this.#touched.add(shard);
    return this.#holders[shard] as Copies;
  }

  #move(
    shard: number,
    role: CopyMove["role"],
    from: string | undefined,
    to: string | undefined,
    reason: MoveReason,
  ): void {
    const ends = { ...(from === undefined ? {} : { from }), ...(to === undefined ? {} : { to }) };
    this.moves.push({ shard, role, ...ends, reason });
  }

  #count(name: string | undefined, by: number, ...counts: readonly Map<string, number>[]): void {
    if (name === undefined) return;
    for (const count of counts) count.set(name, (count.get(name) ?? 0) + by);
  }
}

function namesOf(holders: ShardHolders | undefined): Copies {
  if (holders === undefined) return {};
  const { primary, standby } = holders;
  return standby === undefined ? { primary: primary.name } : { primary: primary.name, standby: standby.name };
}
