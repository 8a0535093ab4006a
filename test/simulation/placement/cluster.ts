/**
 * Simulates members that gossip, decide on placement, and hold shards. Each one runs the real decider on its own view
 * of the others, which is late and incomplete. Only the log of epochs is common to all.
 *
 * The load of a member results from its shards and from other work on its machine, and deviates randomly. As in real
 * gossip, it is reported rarely, and in levels with hysteresis.
 */

import { lanConfig } from "../../../src/cluster/gossip/config.ts";
import { changeDelayMs, levelOf } from "../../../src/cluster/gossip/load-lane.ts";
import { isApplicationCause, LoadAverage, smoothed } from "../../../src/cluster/membership/load.ts";
import { type Assignment, shardsOf } from "../../../src/core/placement/assignment.ts";
import type { Candidate } from "../../../src/core/placement/candidate.ts";
import { Decider } from "../../../src/core/placement/decider.ts";
import type { CopyMove } from "../../../src/core/placement/move.ts";
import { EventHeap } from "../event-heap.ts";
import type { Random } from "../random.ts";

export interface Wanted {
  readonly shards: number;
  /** Probability that a message between members, or the news of an epoch, is lost. */
  readonly loss: number;
  /** Maximum relative deviation of a load: 0.2 is 20%. */
  readonly deviation: number;
  /** Load that a shard's primary causes, as a part of a machine. */
  readonly costOf: (shard: number) => number;
}

/** Handles the copies that an epoch gives to a member or takes from it. */
export interface Copies {
  /** Starts to make the copy. Once it has caught up, its shard is added to {@link Member.caughtUp}. */
  give(member: Member, shard: number): void;
  take(member: Member, shard: number): void;
  /** The member has restarted and still has its copy. */
  resume(member: Member, shard: number): void;
}

export interface Epoch {
  readonly atMs: number;
  readonly assignment: Assignment;
  readonly moves: readonly CopyMove[];
  readonly by: string;
}

const beatMs = 5_000;
const firstSampleMs = 1_000;
const turnMaxMs = 1_000;
const { loadIntervalMs } = lanConfig;
const levels = 8;
/** Load of a standby relative to a primary: it applies the same messages, but answers hardly any look-ups. */
const standbyCost = 0.5;

export class Member {
  readonly name: string;
  readonly zone: string;
  decider: Decider;
  /** Last known state of the other members. */
  readonly view = new Map<string, Candidate>();
  readonly caughtUp = new Set<number>();
  /** Shards that the member holds by the newest epoch that it knows. */
  held: ReadonlySet<number> = new Set();
  isAlive = true;
  /** Its tracker answers calls, and makes no copy. */
  isStuck = false;
  /** The copies that its tracker served when its disk stalled. They keep their phase, and have no known lag. */
  stalledCopies: ReadonlySet<number> = new Set();
  /** It is stuck, or others can't reach it. Only the checks read this. */
  isUseless = false;
  hosting: Candidate["hosting"] = "ready";
  /** Load from other work on its machine. */
  otherWork = 0;
  /** An agent reports whether the other work causes its load. A separate tracker does not. */
  isAgent = false;
  isApplicationLoad = false;
  /** Smoothed, as the member measures them. */
  readonly average = new LoadAverage(lanConfig);
  applicationLoad = 0;
  island = 0;
  deviation = 0;
  hasMeasured = false;
  level: number | undefined;
  levelAtMs = Number.NEGATIVE_INFINITY;
  known = 0n;

  constructor(name: string, zone: string, shards: number) {
    this.name = name;
    this.zone = zone;
    this.decider = new Decider({ shards });
  }
}

export class SimulatedCluster {
  readonly members = new Map<string, Member>();
  readonly epochs: Epoch[] = [];
  /** By shard, further load that only its primary has. */
  readonly lookUpCosts = new Map<number, number>();
  nowMs = 0;
  onEpoch: (epoch: Epoch) => void = () => {};
  /** The candidates as a member sees them. Undefined: it places no shards. */
  candidatesAt = (member: Member): readonly Candidate[] | undefined => {
    // A coordinator asks the trackers for their progress, so the delays of the gossip don't apply.
    const mark = String(this.nowMs);
    const progress = new Map(this.current?.holders.map((_, shard) => [shard, mark]));
    return [this.candidateOf(member), ...member.view.values()].map((one) => ({ ...one, progress }));
  };
  /** Without content, a copy only needs some time to catch up. */
  copies: Copies = {
    give: (member, shard) => this.#catchUp(member, shard),
    take: () => {},
    resume: (member, shard) => this.#catchUp(member, shard),
  };
  readonly #heap = new EventHeap<() => void>();
  readonly #random: Random;
  readonly #wanted: Wanted;

  constructor(wanted: Wanted, random: Random) {
    this.#wanted = wanted;
    this.#random = random;
  }

  get current(): Assignment | undefined {
    return this.epochs.at(-1)?.assignment;
  }

  get alive(): Member[] {
    return [...this.members.values()].filter(({ isAlive }) => isAlive);
  }

  after(delayMs: number, act: () => void): void {
    this.#heap.add(this.nowMs + delayMs, act);
  }

  runUntil(endMs: number): void {
    for (let next = this.#heap.nextMs; next !== undefined && next <= endMs; next = this.#heap.nextMs) {
      this.nowMs = next;
      this.#heap.take()();
    }
    this.nowMs = endMs;
  }

  join(name: string, zone: string): Member {
    const member = new Member(name, zone, this.#wanted.shards);
    this.members.set(name, member);
    this.#hearEpoch(member);
    this.after(this.#between(0, beatMs), () => this.#beat(member));
    this.#deviate(member);
    return member;
  }

  /** Ends a member. After a crash, the others suspect it first. A member that leaves announces this. */
  end(name: string, how: "crash" | "leave"): void {
    const member = this.members.get(name);
    if (member === undefined) return;
    member.isAlive = false;
    for (const other of this.alive) this.#lose(other, member, how);
  }

  /** Restarts the process of a member. It keeps its copies, but loses the history of its decider. */
  restart(name: string, awayMs: number): void {
    const member = this.members.get(name);
    if (member === undefined) return;
    this.end(name, "leave");
    this.after(awayMs, () => {
      member.isAlive = true;
      member.decider = new Decider({ shards: this.#wanted.shards });
      member.known = 0n;
      member.view.clear();
      member.caughtUp.clear();
      for (const shard of member.held) this.copies.resume(member, shard);
      this.#hearEpoch(member);
      this.#beat(member);
    });
  }

  /**
   * Partitions the gossip. Members of different islands do not see each other, but all of them can still write epochs.
   */
  partition(islandOf: (name: string) => number): void {
    for (const member of this.alive) member.island = islandOf(member.name);
    for (const one of this.alive)
      for (const other of this.alive) if (one.island !== other.island) this.#lose(one, other, "crash");
  }

  loadOf(member: Member): number {
    const assignment = this.current;
    const held = assignment === undefined ? [] : shardsOf(assignment, member.name);
    const cost = (shard: number): number =>
      assignment?.holders[shard]?.primary.name === member.name
        ? this.#wanted.costOf(shard) + (this.lookUpCosts.get(shard) ?? 0)
        : this.#wanted.costOf(shard) * standbyCost;
    const steady = held.reduce((sum, shard) => sum + cost(shard), member.otherWork);
    return Math.min(1, steady * (1 + member.deviation));
  }

  #lose(holder: Member, lost: Member, how: "crash" | "leave"): void {
    const isStill = (): boolean => !lost.isAlive || lost.island !== holder.island;
    const forget = (): void => {
      if (!isStill()) return;
      holder.view.delete(lost.name);
      this.#consider(holder);
    };
    const become = (state: Candidate["state"]): void => {
      const known = holder.view.get(lost.name);
      if (known === undefined || !isStill()) return;
      holder.view.set(lost.name, { ...known, state });
      this.#consider(holder);
    };
    if (how === "leave") {
      this.after(this.#between(200, 2_000), () => become("left"));
      return;
    }
    this.after(this.#between(1_000, 3_000), () => become("suspect"));
    this.after(this.#between(4_000, 9_000), forget);
  }

  /** Announces the member to the others, and evaluates its view. */
  #beat(member: Member): void {
    if (!member.isAlive) return;
    this.#measure(member);
    const candidate = this.candidateOf(member);
    for (const other of this.alive) {
      if (other === member || other.island !== member.island || this.#random.chance(this.#wanted.loss)) continue;
      this.after(this.#between(50, 2_000), () => {
        if (!member.isAlive || other.island !== member.island) return;
        const isNew = !other.view.has(member.name);
        other.view.set(member.name, candidate);
        if (isNew) this.#consider(other);
      });
    }
    if (this.#random.chance(this.#wanted.loss) === false) this.#hearEpoch(member);
    this.#consider(member);
    this.after(beatMs, () => this.#beat(member));
  }

  #measure(member: Member): void {
    const elapsedMs = member.hasMeasured ? beatMs : firstSampleMs;
    member.hasMeasured = true;
    member.average.add(this.loadOf(member), elapsedMs);
    member.applicationLoad = smoothed(
      member.applicationLoad,
      Math.min(1, member.otherWork * (1 + member.deviation)),
      elapsedMs,
    );
    member.isApplicationLoad =
      member.isAgent && isApplicationCause(member.average.load, member.applicationLoad, member.isApplicationLoad);
    if (!member.average.isKnown) return;
    const level = levelOf(member.average.load, member.level);
    const delayMs = member.level === undefined ? 0 : changeDelayMs(member.level, level, loadIntervalMs);
    if (this.nowMs - member.levelAtMs < delayMs) return;
    member.level = level;
    member.levelAtMs = this.nowMs;
  }

  candidateOf({ name, zone, hosting, level, caughtUp, known, isApplicationLoad }: Member): Candidate {
    const size = { cpus: 4, memoryBytes: 16 * 1024 ** 3 };
    const state = "alive";
    return {
      name,
      endpoint: `${name}:1`,
      state,
      load: level === undefined ? undefined : level / levels,
      ...size,
      zone,
      hosting,
      caughtUp: [...caughtUp],
      reportedEpoch: known,
      isApplicationLoad,
    };
  }

  #consider(member: Member): void {
    if (!this.#wants(member)) return;
    this.after(this.#between(0, turnMaxMs), () => {
      const placement = this.#wants(member);
      if (placement === undefined) return;
      this.after(this.#between(5, 50), () => this.#create({ ...placement, by: member.name }));
    });
  }

  #wants(member: Member): { readonly next: Assignment; readonly moves: readonly CopyMove[] } | undefined {
    const candidates = member.isAlive ? this.candidatesAt(member) : undefined;
    if (candidates === undefined) return undefined;
    member.decider.members(candidates, this.nowMs);
    const placement = member.decider.decide(this.nowMs);
    return placement.kind === "changed" ? placement : undefined;
  }

  #create({
    next,
    moves,
    by,
  }: {
    readonly next: Assignment;
    readonly moves: readonly CopyMove[];
    readonly by: string;
  }): void {
    if (next.epoch !== BigInt(this.epochs.length) + 1n) return;
    const epoch = { atMs: this.nowMs, assignment: next, moves, by };
    this.onEpoch(epoch);
    this.epochs.push(epoch);
    for (const member of this.alive) {
      if (this.#random.chance(this.#wanted.loss)) continue;
      this.after(this.#between(10, 500), () => this.#hearEpoch(member));
    }
  }

  #hearEpoch(member: Member): void {
    const { current } = this;
    if (!member.isAlive || current === undefined || current.epoch === member.known) return;
    member.known = current.epoch;
    member.decider.epoch(current, this.nowMs);
    const held = new Set(shardsOf(current, member.name));
    for (const shard of member.held) if (!held.has(shard)) this.#take(member, shard);
    for (const shard of held) if (!member.held.has(shard)) this.copies.give(member, shard);
    member.held = held;
    this.#consider(member);
  }

  #take(member: Member, shard: number): void {
    member.caughtUp.delete(shard);
    this.copies.take(member, shard);
  }

  #catchUp(member: Member, shard: number): void {
    this.after(this.#between(2_000, 20_000), () => {
      if (member.isAlive && !member.isStuck && member.held.has(shard)) member.caughtUp.add(shard);
    });
  }

  /** Changes the deviation of a member's load at long intervals. */
  #deviate(member: Member): void {
    member.deviation = this.#between(-this.#wanted.deviation, this.#wanted.deviation);
    this.after(this.#between(10_000, 1_200_000), () => this.#deviate(member));
  }

  #between(min: number, max: number): number {
    return min + this.#random.next() * (max - min);
  }
}
