/** Checks what must hold for every epoch of a simulated cluster, and for periods of time. */
import { holdersOf } from "../../../src/core/placement/assignment.ts";
import { defaultPolicy } from "../../../src/core/placement/policy.ts";
import { sharesOf } from "../../../src/core/placement/share.ts";
import type { Epoch, SimulatedCluster } from "./cluster.ts";

const violationsMax = 20;
/** A copy must not return to a member within this time, unless something outside of placement has just changed. */
const flapMs = 600_000;
const settlingMs = 300_000;

export class Checks {
  readonly violations: string[] = [];
  readonly #cluster: SimulatedCluster;
  /** Time at which a member lost its copy, by "shard name". */
  readonly #lostAtMs = new Map<string, number>();
  #causeAtMs = 0;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
    cluster.onEpoch = (epoch) => this.#judge(epoch);
  }

  /** Records that something outside of placement has changed, which may cause moves. */
  cause(): void {
    this.#causeAtMs = this.#cluster.nowMs;
  }

  movedNothingSince(sinceMs: number, why: string): void {
    const epochs = this.#cluster.epochs.filter(({ atMs }) => atMs >= sinceMs);
    for (const { assignment, moves } of epochs.slice(0, 3))
      this.fail(`${why}: epoch ${assignment.epoch} moved shard ${moves[0]?.shard} (${moves[0]?.reason.kind})`);
  }

  /** Checks that every shard has two copies that have caught up, or one if there is only one member. */
  isWhole(): void {
    const { current, alive } = this.#cluster;
    if (current === undefined) {
      this.fail("there is no epoch");
      return;
    }
    const members = alive.map(({ name }) => name);
    const behind = current.holders.flatMap((_, shard) => {
      const ready = holdersOf(current, shard).filter(
        ({ name }) => this.#cluster.members.get(name)?.caughtUp.has(shard) === true && members.includes(name),
      );
      return ready.length < Math.min(2, members.length) ? [shard] : [];
    });
    if (behind.length > 0) this.fail(`shards ${behind.slice(0, 5).join(", ")} lack copies that have caught up`);
  }

  isWithinBounds(): void {
    const { current, alive } = this.#cluster;
    if (current === undefined) return;
    const candidates = alive.flatMap(({ name }) => {
      const told = alive.map(({ view }) => view.get(name)).find((it) => it !== undefined);
      return told === undefined ? [] : [told];
    });
    if (candidates.length !== alive.length) return;
    const { copies } = sharesOf(candidates, current.holders.length, defaultPolicy.slack);
    for (const [name, { most, least }] of copies) {
      const count = current.holders.filter((_, shard) =>
        holdersOf(current, shard).some((it) => it.name === name),
      ).length;
      if (count > most || count < least) this.fail(`${name} has ${count} copies, but ${least} to ${most} are allowed`);
    }
  }

  #judge({ assignment, moves, atMs, by }: Epoch): void {
    const { current } = this.#cluster;
    for (const [shard, { primary, standby }] of assignment.holders.entries())
      if (primary.name === standby?.name) this.fail(`shard ${shard} has both copies on ${primary.name} (${by})`);
    for (const { shard, from, to, role, reason } of moves) {
      const before = current === undefined ? [] : holdersOf(current, shard).map(({ name }) => name);
      const after = holdersOf(assignment, shard).map(({ name }) => name);
      for (const name of before) if (!after.includes(name)) this.#lostAtMs.set(`${shard} ${name}`, atMs);
      const lostAtMs = to === undefined || before.includes(to) ? undefined : this.#lostAtMs.get(`${shard} ${to}`);
      const hasCause = atMs - this.#causeAtMs < settlingMs;
      if (lostAtMs !== undefined && !hasCause && atMs - lostAtMs < flapMs)
        this.fail(`shard ${shard} returned to ${to} after ${Math.round((atMs - lostAtMs) / 1000)} s (${reason.kind})`);
      if (role === "primary" && from !== undefined && to !== undefined) this.#promotes(shard, to, before, by);
    }
    this.#isPaced(assignment.holders.length, by);
  }

  /**
   * Checks that a promoted copy has caught up, if there is such a copy that is alive and visible to the author of the
   * epoch.
   */
  #promotes(shard: number, to: string, before: readonly string[], by: string): void {
    const island = this.#cluster.members.get(by)?.island;
    const isReady = (name: string): boolean => {
      const member = this.#cluster.members.get(name);
      return member?.isAlive === true && member.island === island && member.caughtUp.has(shard);
    };
    if (!isReady(to) && before.some((name) => name !== to && isReady(name)))
      this.fail(`shard ${shard}: ${to} was promoted but has not caught up, unlike another copy`);
  }

  /** Checks the number of copies that are still being made, as far as the author of the epoch can see them. */
  #isPaced(shards: number, by: string): void {
    const { current, members } = this.#cluster;
    const island = members.get(by)?.island;
    if (current === undefined || current.epoch === 1n) return;
    let making = 0;
    for (let shard = 0; shard < shards; shard++) {
      const standby = members.get(current.holders[shard]?.standby?.name ?? "");
      if (standby?.isAlive === true && standby.island === island && !standby.isUseless && !standby.caughtUp.has(shard))
        making++;
    }
    if (making > defaultPolicy.handoffsMax) this.fail(`${making} copies are being made at a time`);
  }

  /** Records a violation. Only the first ones are kept. */
  fail(what: string): void {
    if (this.violations.length < violationsMax)
      this.violations.push(`${(this.#cluster.nowMs / 1000).toFixed(1)} s: ${what}`);
  }
}
