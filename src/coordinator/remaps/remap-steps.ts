/**
 * Advances remaps: passes events to the pure state machine and carries out the effects that it returns.
 *
 * Invariant: after a step of one remap, all remaps that the step may affect are evaluated again until nothing changes.
 * A remap whose record is being written is evaluated when the write is done. Reports that arrive together cause one
 * evaluation, and orders leave before the next remap is evaluated. Only the orders for a host with many remaps leave together.
 */

import { isDeepStrictEqual } from "node:util";
import { accept, type Result, reject } from "../../core/api/result.ts";
import type { ShardPosition } from "../../core/node/state.ts";
import { stayingOf } from "../../core/remap/address-remaps.ts";
import { step } from "../../core/remap/machine.ts";
import { hasEnded } from "../../core/remap/phase.ts";
import type { RemapRecord, RemapState } from "../../core/remap/record.ts";
import { ownersAfterSource } from "../../core/remap/switching.ts";
import type { Bounds, Effect, RemapEvent, Step } from "../../core/remap/transition.ts";
import { remapOf } from "../../core/remap/view.ts";
import type { Logger } from "../../runtime/log.ts";
import type { Audit, Dependencies } from "../dependencies.ts";
import { type Leadership, noLongerLeader } from "../election/leadership.ts";
import { arrivalMs } from "../nodes/node-pace.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { GatheredOrders, manyRemaps } from "./gathered-orders.ts";
import { RemapQueries } from "./remap-queries.ts";
import { type CommandEffect, RemapWrites, type Request } from "./remap-writes.ts";
import { RemapAdmission } from "./start-queue.ts";

/** Time for which remaps are evaluated before other work gets its turn. */
const sliceMs = 10;
/** Each further remap adds to the pause between two reviews of a drain. */
const reviewedAlways = 16;
const reviewMsEach = 5;
const reviewPauseMaxMs = 1_000;

/** Whether a record has only passed a stage since the published one. */
function isProgress(published: RemapRecord | undefined, { phase, sourceRetiring }: RemapRecord): boolean {
  if (published?.phase.kind !== phase.kind) return false;
  if (phase.kind === "preparing" || phase.kind === "switching") return true;
  return published.phase === phase && published.sourceRetiring !== sourceRetiring;
}

export class RemapSteps {
  readonly #cluster: ClusterState;
  readonly #dependencies: Dependencies;
  readonly #bounds: Bounds;
  readonly #log: Logger;
  readonly #leadership: Leadership;
  readonly #queries: RemapQueries;
  readonly #writes: RemapWrites;
  readonly #admission = new RemapAdmission();
  /** Remaps to evaluate. Those that switch come first. */
  readonly #dirty = { switching: new Set<string>(), other: new Set<string>() };
  /** Remaps whose waits or figures have changed since they were published. */
  readonly #progressed = new Set<string>();
  /** The last published record of each open remap. */
  readonly #published = new Map<string, RemapRecord>();
  readonly #gathered = new GatheredOrders();
  /** By the phase of each drain. */
  readonly #reviewedMs = new WeakMap<object, number>();
  #isEvaluationScheduled = false;
  /** Grows when an evaluation has sent orders. */
  #commits = 0;

  constructor(cluster: ClusterState, dependencies: Dependencies, bounds: Bounds, log: Logger, leadership: Leadership) {
    this.#cluster = cluster;
    this.#dependencies = dependencies;
    this.#bounds = bounds;
    this.#log = log;
    this.#leadership = leadership;
    this.#queries = new RemapQueries(dependencies, (id, event) => this.#dispatch(id, { event }));
    this.#writes = new RemapWrites(dependencies.store, leadership);
    leadership.onStop(() => this.#queries.stop());
    for (const { record } of cluster.openRemaps())
      if (record.phase.kind === "preparing") this.#admission.enqueue(record);
  }

  isStoring(id: string): boolean {
    return this.#writes.isWriting(id);
  }

  /** Takes up a new remap whose record is stored. */
  begin(state: RemapState): void {
    this.#cluster.putRemap(state);
    this.#publish(state);
    this.#admission.enqueue(state.record);
    this.#evaluateLater();
  }

  /** Evaluates these remaps, and then those that change because of it. */
  observe(ids: Iterable<string>): void {
    for (const id of ids) if (!this.#admission.isWaiting(id)) this.#markDirty(id);
    this.#evaluateLater();
  }

  /** Like {@link observe}, for calls that come several times a second. Of many drains, it leaves out those just evaluated. */
  review(remaps: readonly RemapState[]): void {
    const nowMs = this.#dependencies.clock.monotonicMs();
    const pauseMs = Math.min(reviewPauseMaxMs, (remaps.length - reviewedAlways) * reviewMsEach);
    const due = remaps.filter(({ record }) => {
      if (record.phase.kind !== "draining") return true;
      if (nowMs - (this.#reviewedMs.get(record.phase) ?? Number.NEGATIVE_INFINITY) < pauseMs) return false;
      this.#reviewedMs.set(record.phase, nowMs);
      return true;
    });
    this.observe(due.map(({ record }) => record.id));
  }

  /** Publishes what has changed within phases. Most waits and stages last milliseconds, and are never published. */
  publishProgress(): void {
    if (this.#leadership.isOver()) return;
    for (const id of this.#progressed) {
      const state = this.#cluster.remaps.get(id);
      if (state !== undefined) this.#publish(state);
    }
    this.#progressed.clear();
  }

  command(id: string, event: RemapEvent, audit: Audit): Promise<Result<CommandEffect>> {
    const { promise, resolve } = Promise.withResolvers<Result<CommandEffect>>();
    const refusal = this.#writes.refusal(id);
    if (refusal !== undefined) resolve(reject(refusal));
    else this.#dispatch(id, { event, audit, answer: resolve });
    return promise;
  }

  /** Applies a remap's new state, sends the nodes their new desired states, and publishes the change. */
  #commit(state: RemapState): void {
    const { record } = state;
    this.#cluster.putRemap(state);
    this.#admission.note(record);
    const agents = [record.source, record.target, ...record.owners.map(({ owner }) => owner)];
    const siblings = this.#cluster.rememberedOf(record.address).filter((other) => !hasEnded(other.record));
    const related = siblings.flatMap((other) => [other.record.source, other.record.target]);
    const { remaps, later } = this.#cluster.view(state);
    const relays = [state, ...siblings].flatMap((each) => each.record.relay ?? []);
    const others = [...relays, ...stayingOf(remaps)].map(({ instance }) => instance);
    const delayed = ownersAfterSource(state);
    const named = [...agents, later.holder, ...related, ...others];
    const due = named.filter((name) => !delayed.includes(name));
    const isOneOfMany = this.#cluster.countMovingAt(record.target) >= manyRemaps;
    if (isOneOfMany) {
      this.#gathered.add(state, due, this.#dependencies.clock.monotonicMs());
      this.#evaluateLater();
    } else this.#commits++;
    this.#cluster.project(isOneOfMany ? [] : due, true);
    for (const other of siblings) if (other.record.id !== record.id) this.#markDirty(other.record.id);
    if (isProgress(this.#published.get(record.id), record)) this.#progressed.add(record.id);
    else this.#publish(state);
  }

  #sendGathered(isAtRest: boolean): void {
    if (this.#leadership.isOver()) return;
    const remapsAt = (target: string) => this.#cluster.openRemapsAt(target);
    const nowMs = this.#dependencies.clock.monotonicMs();
    const isWriting = this.#writes.isWritingAny || this.#cluster.hasUnstored;
    this.#cluster.project(this.#gathered.take(isAtRest && !isWriting, remapsAt, nowMs), false);
  }

  #publish(state: RemapState): void {
    const { record } = state;
    this.#progressed.delete(record.id);
    if (this.#published.get(record.id)?.phase !== record.phase)
      this.#log.info({ remap: record.id, address: record.address, ...describe(record) }, "remap advanced");
    if (hasEnded(record)) this.#published.delete(record.id);
    else this.#published.set(record.id, record);
    this.#dependencies.events.remapChanged(remapOf(state), record.step);
  }

  #markDirty(id: string): void {
    const isSwitching = this.#cluster.remaps.get(id)?.record.phase.kind === "switching";
    this.#dirty[isSwitching ? "switching" : "other"].add(id);
  }

  #evaluateLater(): void {
    if (this.#isEvaluationScheduled) return;
    this.#isEvaluationScheduled = true;
    this.#dependencies.clock.defer(() => {
      const isAtRest = this.#evaluate();
      this.#sendGathered(isAtRest);
      this.#isEvaluationScheduled = false;
      if (!isAtRest) this.#evaluateLater();
    });
  }

  /** Evaluates remaps until one has given orders, or the slice has ended. Returns true if none is left. */
  #evaluate(): boolean {
    const { clock } = this.#dependencies;
    const commits = this.#commits;
    const endMs = clock.monotonicMs() + sliceMs;
    while (this.#commits === commits && clock.monotonicMs() < endMs) {
      if (this.#leadership.isOver()) return true;
      const dirty = this.#dirty.switching.size > 0 ? this.#dirty.switching : this.#dirty.other;
      const [id = this.#admit()] = dirty;
      if (id === undefined) return true;
      dirty.delete(id);
      if (!this.#writes.isWriting(id)) this.#step(id, { event: { kind: "observed" } });
    }
    return false;
  }

  /** Sends the first orders of the next remap that waits, if it has a place. Returns its id. */
  #admit(): string | undefined {
    const id = this.#admission.admit(this.#dependencies.clock.monotonicMs());
    const state = id === undefined ? undefined : this.#cluster.remaps.get(id);
    if (state !== undefined) this.#commit(state);
    return id;
  }

  #dispatch(id: string, request: Request): void {
    if (this.#writes.queue(id, request)) return;
    this.#step(id, request);
    this.observe([id]);
  }

  #step(id: string, { event, audit, answer }: Request): void {
    const state = this.#cluster.remaps.get(id);
    if (state === undefined || this.#leadership.isOver()) {
      answer?.(reject(state === undefined ? unknownRemap(id) : noLongerLeader));
      return;
    }
    // The address of an ended remap may have been removed since.
    if (this.#cluster.addressRemaps(state.record.address) === undefined) {
      answer?.(reject(addressGone(state.record)));
      return;
    }
    // A time limit could abort a remap that has flipped at a node that is held back.
    if (event.kind === "observed" && this.#cluster.isInDoubt(state.record.address)) return;
    const result = this.#transition(state, event);
    if (result.refusal !== undefined) {
      answer?.(reject(result.refusal));
      return;
    }
    const outcome = { state: result.state, back: result.effects.some(({ kind }) => kind === "remap-back") };
    if (result.effects.some(({ kind }) => kind === "store")) {
      void this.#storeThenCommit(result, audit).then((stored) =>
        answer?.(stored ? accept(outcome) : reject(storeLost)),
      );
      return;
    }
    this.#commitIfChanged(state, result.state);
    for (const effect of result.effects) this.#perform(effect, result.state);
    if (audit !== undefined) this.#dependencies.events.audit({ ...audit, atMs: this.#dependencies.clock.nowMs() });
    answer?.(accept(outcome));
  }

  async #storeThenCommit({ state, effects }: Step, audit?: Audit): Promise<boolean> {
    const { id } = state.record;
    const places = effects.flatMap((effect) => (effect.kind === "place" ? [effect.record] : []));
    if (!(await this.#writes.write(state.record, places, audit))) return false;
    const waiting = this.#writes.done(id);
    for (const record of places) this.#cluster.apply({ kind: "address-set", record });
    this.#cluster.putRemap(state);
    this.#commit(this.#transition(state, { kind: "committed" }).state);
    for (const request of waiting) this.#dispatch(id, request);
    this.observe([id]);
    return true;
  }

  #transition(state: RemapState, event: RemapEvent): Step {
    const { clock } = this.#dependencies;
    const now = { wallMs: clock.nowMs(), monotonicMs: clock.monotonicMs() };
    const nodesArriving = this.#leadership.ledMs < arrivalMs(this.#cluster.nodes.size);
    return step(state, event, { view: this.#cluster.view(state), now, bounds: this.#bounds, nodesArriving });
  }

  /**
   * A change in memory alone does not change any node's desired state, except `bypass`, `segmentNeighbours`, `checksSource` and
   * `linksUp`: gateways are asked for proofs once both ends of the channels are up.
   */
  #commitIfChanged(before: RemapState, state: RemapState): void {
    if (before.record === state.record && isDeepStrictEqual(before.live, state.live)) return;
    if (
      before.record === state.record &&
      before.live.linksUp === state.live.linksUp &&
      before.live.checksSource === state.live.checksSource &&
      before.live.bypass === state.live.bypass &&
      before.live.segmentNeighbours === state.live.segmentNeighbours
    ) {
      this.#cluster.putProgress(state);
      this.#progressed.add(state.record.id);
      return;
    }
    this.#commit(state);
    if (before.record.phase !== state.record.phase) this.#markDirty(state.record.id);
  }

  #perform(effect: Effect, state: RemapState): void {
    const { id, address, source, target, generation } = state.record;
    switch (effect.kind) {
      case "barrier":
        this.#queries.barrier(id, effect.id, effect.positions as readonly ShardPosition[]);
        return;
      case "count":
        this.#queries.count(id, address, source);
        return;
      case "own":
        this.#queries.own(id, address, target, generation);
        return;
      case "drive":
        this.#queries.drive(state, () => this.#cluster.addressRemaps(address)?.flipped[0]?.record.id === id);
        return;
      case "store":
      case "place":
      case "remap-back":
        return;
      default:
        effect satisfies never;
    }
  }
}

const storeLost = {
  code: "STORE_UNAVAILABLE",
  message:
    "the store did not confirm the change, so it may or may not be stored: check the remap at another coordinator",
} as const;

function unknownRemap(id: string) {
  return {
    code: "UNKNOWN_REMAP",
    message: `there is no remap ${id}: run "baton remaps list" to see all remaps`,
  } as const;
}

function addressGone({ id, address, phase: { kind } }: RemapRecord) {
  return { code: "UNKNOWN_ADDRESS", message: `remap ${id} is ${kind}, and ${address} is no longer mapped` } as const;
}

function describe({ phase, step: number }: RemapRecord): Readonly<Record<string, string | number>> {
  const stage = phase.kind === "switching" ? { stage: phase.stage } : {};
  const why = phase.kind === "aborting" ? { code: phase.why.code, why: phase.why.message } : {};
  return { phase: phase.kind, ...stage, ...why, step: number };
}
