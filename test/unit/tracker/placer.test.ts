import { expect, test } from "vitest";
import { Placer } from "../../../src/coordinator/shards/placer.ts";
import { type Candidate, takesShards } from "../../../src/core/placement/candidate.ts";
import type { CopyMove } from "../../../src/core/placement/move.ts";
import { MemoryCandidates, SharedEpochs } from "../../support/epochs.ts";
import { candidates, countOf } from "../../support/placement.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { quietLog } from "../../support/tracker.ts";

/** A cluster in which each member runs a placer with its own view of the others. */
class Cluster implements AsyncDisposable {
  readonly clock = new SimulatedClock();
  readonly epochs = new SharedEpochs();
  readonly views: readonly MemoryCandidates[];
  readonly moves: { readonly epoch: bigint; readonly moves: readonly CopyMove[] }[] = [];
  readonly #stop = new AbortController();
  readonly #runs: Promise<unknown>[];

  constructor(size: number) {
    this.views = candidates(size).map(() => new MemoryCandidates(candidates(size)));
    this.#runs = this.views.map(async (view, index) => {
      const placer = new Placer({
        shards: 8,
        epochs: this.epochs.view(),
        candidates: view,
        clock: this.clock,
        log: quietLog,
        random: () => index / 100,
        onMoves: (epoch, moves) => this.moves.push({ epoch, moves }),
      });
      await placer.run(this.#stop.signal).catch((error: unknown) => {
        if (error !== this.#stop.signal.reason) throw error;
      });
    });
  }

  get newest() {
    return this.epochs.created.at(-1);
  }

  async setMembers(members: readonly Candidate[], afterMs: number): Promise<void> {
    await this.clock.advance(afterMs);
    for (const view of this.views) view.become(members);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stop.abort(new Error("the test is over"));
    await Promise.all(this.#runs);
  }
}

test("if several members decide at once, one creates the epoch and the others adopt it (P12)", async () => {
  await using cluster = new Cluster(4);
  await cluster.clock.until("the first epoch", () => cluster.newest !== undefined);
  await cluster.setMembers(candidates(3), 40_000);
  await cluster.clock.until("no copy at m4", () => countOf(cluster.newest, "m4") === 0);
  expect(cluster.epochs.created.map(({ epoch }) => epoch)).toEqual(cluster.epochs.created.map((_, n) => BigInt(n + 1)));
  expect(cluster.moves.map(({ epoch }) => epoch)).toEqual(cluster.epochs.created.map(({ epoch }) => epoch));
  expect(cluster.moves[0]?.moves.every(({ reason }) => reason.kind === "first")).toBe(true);
});

test("missing copies are replaced in paced epochs after the death of a member, and then nothing changes (P7)", async () => {
  await using cluster = new Cluster(3);
  await cluster.clock.until("the first epoch", () => cluster.newest !== undefined);
  await cluster.setMembers(candidates(2), 40_000);
  const isWhole = (): boolean => cluster.newest?.holders.every(({ standby }) => standby !== undefined) === true;
  await cluster.clock.until("two copies of each shard", () => countOf(cluster.newest, "m3") === 0 && isWhole());
  expect(candidates(2).every(takesShards)).toBe(true);
  const { length } = cluster.epochs.created;
  await cluster.clock.advance(10_000);
  expect(cluster.epochs.created).toHaveLength(length);
});

test("a proposal that could not be created in time is computed again for the current members (P12)", async () => {
  await using cluster = new Cluster(3);
  await cluster.clock.until("the first epoch", () => cluster.newest !== undefined);
  cluster.epochs.isThere = false;
  await cluster.setMembers(candidates(2), 40_000);
  // Proposals without m3 now wait for the epoch log, for five seconds each. When m3 is back, no change is needed.
  await cluster.clock.advance(5_500);
  await cluster.setMembers(candidates(3), 1_000);
  await cluster.clock.advance(5_500);
  cluster.epochs.isThere = true;
  cluster.epochs.changed();
  await cluster.clock.advance(10_000);
  expect(cluster.moves.flatMap(({ moves }) => moves).map(({ reason }) => reason.kind)).not.toContain("promoted");
  expect(cluster.epochs.created.every((epoch) => countOf(epoch, "m3") > 0)).toBe(true);
});
