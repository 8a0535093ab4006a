/**
 * The leader's evacuations: answers requests about them, and starts their remaps.
 *
 * Invariant: requests and the starts of remaps take turns, so no remap of an evacuation starts after its stop is stored.
 */

import type { Cause } from "../../core/api/cause.ts";
import {
  type DrainUndo,
  type Evacuation,
  type EvacuationMove,
  type EvacuationOrder,
  type EvacuationPlan,
  type EvacuationQuery,
  isOpen,
  movesMax,
  parallelMax,
  termsOf,
  type UndoOrder,
} from "../../core/api/evacuation.ts";
import type { Remap } from "../../core/api/remap.ts";
import { accept, type Failure, type Result, refuse } from "../../core/api/result.ts";
import { useCause } from "../../core/api/use.ts";
import { cordoningOf, mayLackCordon } from "../../core/evacuation/drain.ts";
import { currentDrainAt, currentDrainOf } from "../../core/evacuation/drain-view.ts";
import { repetitionsOf } from "../../core/evacuation/inverse.ts";
import { confirmPlan, planEvacuation } from "../../core/evacuation/plan.ts";
import {
  beginEvacuation,
  concluded,
  covers,
  dueMoves,
  type EvacuationRecord,
  evacuationOf,
  failed,
  hasWaitingMoves,
  isRepeatOf,
  keyOfMove,
  moveOf,
  observe,
  type ProgressFacts,
  parallelOf,
  phaseOf,
  reasonNotToResume,
  replacedBy,
  stopped,
  withMoves,
  withoutRemap,
} from "../../core/evacuation/progress.ts";
import { hasMovedAll, notUndone, planUndo } from "../../core/evacuation/undo.ts";
import type { Logger } from "../../runtime/log.ts";
import type { Audit, Dependencies, EvacuationStore } from "../dependencies.ts";
import { nodesOfRemap, reasonToWait } from "../nodes/arrivals.ts";
import type { Reconciler } from "../reconciler.ts";
import type { RemapRequests } from "../requests/remap-requests.ts";
import { SerialQueue } from "../requests/serial-queue.ts";
import { endedEvacuationsMax } from "../store/stored-steps.ts";
import { DrainOrders } from "./drain-orders.ts";
import { Drains } from "./drains.ts";
import { EvacuatedHosts } from "./evacuated-hosts.ts";
import { type FactSources, planFacts, progressFacts, warningsOf } from "./facts.ts";
import { type FailedTarget, findFailedTargets, isFailureAt, type TestedPort } from "./target-tests.ts";
import { Undos } from "./undos.ts";

export interface EvacuationsOptions extends FactSources, Pick<Dependencies, "clock" | "newId"> {
  readonly store: EvacuationStore;
  readonly reconciler: Reconciler;
  readonly remaps: RemapRequests;
  readonly log: Logger;
}

/** Maximum number of evacuations that have not ended. */
const openMax = 200;
/** Progress that the remaps' records show too is stored at most this often. */
const checkpointMs = 2_000;
/** How often a drain chooses other targets after failed test connections. */
const choicesMax = 8;

export class Evacuations {
  readonly #options: EvacuationsOptions;
  readonly #facts: ProgressFacts;
  readonly #hosts: EvacuatedHosts;
  readonly #orders: DrainOrders;
  readonly #drains: Drains;
  readonly #undos: Undos;
  readonly #turns = new SerialQueue();
  /** Oldest first. */
  readonly #records = new Map<string, EvacuationRecord>();
  /** Ids of the evacuations that have ended, in the order of their ends. */
  readonly #ended = new Set<string>();
  /** The causes of `inUse` by id. The store has only the text, so the records of earlier leaders have none. */
  readonly #useCauses = new Map<string, Cause>();
  /** When the records that differ from the store are to be written, monotonic milliseconds. */
  readonly #storeAtMs = new Map<string, number>();
  /** Ids of the evacuations that the next turn advances. */
  readonly #due = new Set<string>();
  readonly #watchers = new Set<(id: string) => void>();

  /** `stored`: the records in the store, oldest first. */
  constructor(options: EvacuationsOptions, stored: readonly EvacuationRecord[]) {
    this.#options = options;
    this.#facts = progressFacts(options);
    this.#hosts = new EvacuatedHosts(options.cluster);
    this.#orders = new DrainOrders(options.cluster, options.clock);
    this.#drains = new Drains(options);
    this.#undos = new Undos({
      ...options,
      drains: this.#drains,
      facts: this.#facts,
      recordsOf: (source) => this.#observed(source),
      plan: (query, failedTargets) => this.plan(query, failedTargets),
    });
    for (const record of stored) this.#keep(record);
    for (const record of this.#open()) {
      const reason = reasonNotToResume(observe(record, this.#facts), stored, options.clock.nowMs());
      if (reason !== undefined) void this.#turns.take(() => this.#stop(record, reason, "coordinator"));
      else if (mayLackCordon(record)) void this.#turns.take(() => this.#changeCordon(record.id));
    }
  }

  /** Returns the test connections that fail at the targets of a drain or a resume, for {@link plan} and {@link start}. */
  testPorts(query: EvacuationQuery | EvacuationOrder): Promise<readonly FailedTarget[]> {
    // A host that shuts down follows its evacuation by repeating the order.
    const terms = "idempotencyKey" in query && this.#recordWith(query.idempotencyKey) ? undefined : termsOf(query);
    return this.#findFailed((failedTargets) => {
      if (terms === undefined) return [];
      const plan = this.plan(query, failedTargets);
      return plan.ok ? this.#drains.portsToTest(plan.value, terms, notUndone(this.#observed(query.source))) : [];
    });
  }

  plan(query: EvacuationQuery, failedTargets: readonly FailedTarget[] = []): Result<EvacuationPlan> {
    const rollCall = this.#options.cluster.rollCall?.reason;
    if (rollCall !== undefined)
      return refuse("NODE_HELD_BACK", `the addresses of ${query.source} are not known yet: ${rollCall}`, "roll-call");
    const open = this.#open().map((record) => observe(record, this.#facts));
    const facts = planFacts(this.#options, query.source, open, query.policy, query.drain?.ignorePorts, failedTargets);
    const bySource = Map.groupBy(this.#records.values(), ({ source }) => source);
    const evacuated = new Set([...bySource].flatMap(([source, all]) => (notUndone(all).length > 0 ? source : [])));
    const own = this.#observed(query.source);
    const plan = query.undo
      ? planUndo(query, own, facts, this.#facts.address)
      : planEvacuation(query, { ...facts, evacuated });
    if (!plan.ok || query.drain === undefined) return plan;
    return this.#drains.refusalOf(plan.value, query.drain, notUndone(own), failedTargets) ?? plan;
  }

  start(order: EvacuationOrder, failedTargets: readonly FailedTarget[] = []): Promise<Result<Evacuation>> {
    return this.#turns.take(async () => {
      const { source, idempotencyKey } = order;
      const earlier = this.#recordWith(idempotencyKey);
      if (earlier !== undefined) return isRepeatOf(earlier, order) ? this.get(earlier.id) : usedKey(earlier);
      const planned = this.plan(order, failedTargets);
      const plan = planned.ok ? confirmPlan(planned.value, order.confirmed) : planned;
      if (!plan.ok) return plan;
      const running = this.#runningAt(source);
      if (running !== undefined && covers(running, order, plan.value)) return this.get(running.id);
      const earlierOnes = notUndone(this.#recordsOf(source));
      return await this.#add(order, plan.value, () => this.#drains.begin(order, plan.value, earlierOnes));
    });
  }

  /** Stops a drain or a resume, and stores its inverse, in one turn (SPEC V50). */
  async undo(order: UndoOrder): Promise<Result<DrainUndo>> {
    const { id, source, idempotencyKey, requestedBy: by } = order;
    const failedTargets = await this.#findFailed((found) => {
      const records = repetitionsOf(order, this.#observed(source), this.#facts);
      const undo = records.ok ? this.#undos.plan(order, records.value, found) : records;
      return undo.ok ? this.#undos.portsToTest(undo.value) : [];
    });
    return await this.#turns.take(async () => {
      const own = this.#observed(source);
      const isAlive = (one: EvacuationRecord): boolean => one.phase === "moving" || hasMovedAll(one);
      const earlier =
        this.#recordWith(idempotencyKey) ?? own.find((one) => one.inverseOf?.includes(id) && isAlive(one));
      if (earlier !== undefined) return earlier.inverseOf?.includes(id) ? this.#undoOf(earlier) : usedKey(earlier);
      const records = repetitionsOf(order, own, this.#facts);
      if (!records.ok) return records;
      const undo = this.#undos.plan(order, records.value, failedTargets);
      if (!undo.ok) {
        // The caller has seen clients fail, so no further address may follow them.
        const running = this.#runningAt(source);
        if (running !== undefined) await this.#stop(running, `${by} has tried to undo it`, by);
        return undo;
      }
      const { query, plan } = undo.value;
      const inverse = { ...query, parallel: parallelMax, confirmed: [], idempotencyKey, requestedBy: by };
      const begun = await this.#add(inverse, plan, async () => this.#undos.fieldsOf(undo.value, records.value));
      return begun.ok ? this.#undoOf({ ...begun.value, ...undo.value }) : begun;
    });
  }

  stop(id: string, by: string): Promise<Result<Evacuation>> {
    return this.#turns.take(async () => {
      const record = this.#records.get(id);
      if (record === undefined || record.phase === "stopped") return this.get(id);
      if (hasWaitingMoves(observe(record, this.#facts))) return await this.#stop(record, `${by} has stopped it`, by);
      return refuse("WRONG_PHASE", `evacuation ${id} has no remap left to start: abort or cut its remaps one by one`);
    });
  }

  /** A user cordons the instance, so its agent may not end its drain any more. */
  overrule(source: string): Promise<Result<unknown>> {
    return this.#turns.take<unknown>(async () => {
      const record = cordoningOf(notUndone(this.#recordsOf(source)));
      if (record?.drain === undefined || record.drain.overruled) return accept(undefined);
      return await this.#store({ ...record, drain: { ...record.drain, overruled: true } });
    });
  }

  get(id: string): Result<Evacuation> {
    const record = this.#records.get(id);
    if (record !== undefined) return accept({ ...this.#viewOf(record), ...warningsOf(record, this.#options) });
    return refuse("UNKNOWN_REMAP", `there is no evacuation ${id}: run "baton evacuations list" to see all evacuations`);
  }

  /** Newest first. */
  list(openOnly: boolean): readonly Evacuation[] {
    return (openOnly ? this.#open() : [...this.#records.values()]).map((record) => this.#viewOf(record)).reverse();
  }

  /** Calls back with the id of each evacuation that changes, until disposed. */
  onChange(watcher: (id: string) => void): Disposable {
    this.#watchers.add(watcher);
    return { [Symbol.dispose]: () => void this.#watchers.delete(watcher) };
  }

  /** Advances every open evacuation. The leader calls this at intervals. */
  advanceAll(): void {
    const { cluster, clock } = this.#options;
    for (const [name, drain] of cluster.drains) cluster.drains.set(name, currentDrainAt(clock.nowMs(), drain));
    this.#hosts.review();
    this.#orders.review();
    this.#advanceLater(this.#open());
  }

  /** Lets the next remap start as soon as one has passed its switch. */
  noteRemap({ source, target, phase }: Remap): void {
    if (phase !== "draining" && phase !== "completed" && phase !== "aborted") return;
    this.#advanceLater(this.#open().filter((one) => one.source === source || (one.inverseOf && one.source === target)));
  }

  /** Stores a new evacuation, which replaces the running one of its instance. `fieldsOf` is called once the limits allow it. */
  async #add(
    order: EvacuationOrder,
    plan: EvacuationPlan,
    fieldsOf: () => Promise<Partial<EvacuationRecord>>,
  ): Promise<Result<Evacuation>> {
    const { source, requestedBy: by } = order;
    const { newId, clock } = this.#options;
    const running = this.#runningAt(source);
    const parallel = parallelOf(order, plan, this.#facts);
    const record = beginEvacuation({ ...order, parallel }, plan, newId().replace(/^r?/, "e"), clock.nowMs());
    if (record.moves.length > movesMax || this.#open().length >= openMax) return beyondLimits;
    const entry = { by, evacuation: record.id, instance: source, addresses: record.moves.length };
    const fields = await fieldsOf();
    const first = {
      ...record,
      ...fields,
      ...(fields.drain?.changedCordon && { phase: "moving" as const }),
      ...this.#hosts.fieldsOf(source),
      ...(running && { replaces: running.id }),
    };
    const stored = await this.#store(first, { action: order.undo ? "evacuation-undo" : "evacuation-start", entry });
    const begun = stored.ok && first.drain?.changedCordon ? await this.#changeCordon(record.id) : stored;
    if (!begun.ok) return begun;
    if (running !== undefined) await this.#stop(running, replacedBy(record), by);
    this.#advanceLater([record]);
    return begun;
  }

  /** `portsOf`: the ports to test once these have failed. A failure may lead to other targets, whose ports are tested next. */
  async #findFailed(portsOf: (found: readonly FailedTarget[]) => readonly TestedPort[]): Promise<FailedTarget[]> {
    const failedTargets: FailedTarget[] = [];
    for (let choice = 0; choice < choicesMax; choice++) {
      // At a shutdown, the plan takes a target that has failed if there is no better one.
      const untested = portsOf(failedTargets).filter(
        ({ port, target }) => !failedTargets.some((one) => isFailureAt(one, target, port)),
      );
      const found = await findFailedTargets(this.#options, untested);
      if (found.length === 0) break;
      failedTargets.push(...found);
    }
    return failedTargets;
  }

  #undoOf({ id, obstacle }: Pick<EvacuationRecord, "id" | "obstacle">): Result<DrainUndo> {
    const found = this.get(id);
    return found.ok ? accept({ evacuation: found.value, ...(obstacle !== undefined && { obstacle }) }) : found;
  }

  /** The second write of a drain or a resume. Its record stays `moving` until then, so that a new leader can repeat this. */
  async #changeCordon(id: string): Promise<Result<Evacuation>> {
    const record = this.#records.get(id);
    if (record === undefined) return this.get(id);
    const changed = await this.#options.inventory.cordonInstance(record.source, !record.undo, record.requestedBy);
    if (!changed.ok) return changed;
    this.#hosts.note(record, true);
    return await this.#store({ ...record, phase: phaseOf(record.moves) });
  }

  /** Oldest first. */
  #recordsOf(source: string): readonly EvacuationRecord[] {
    return [...this.#records.values()].filter((record) => record.source === source);
  }

  /** The same, with the present state of their remaps. */
  #observed(source: string): readonly EvacuationRecord[] {
    return this.#recordsOf(source).map((record) => observe(record, this.#facts));
  }

  #recordWith(idempotencyKey: string): EvacuationRecord | undefined {
    return [...this.#records.values()].find((record) => record.idempotencyKey === idempotencyKey);
  }

  #runningAt(source: string): EvacuationRecord | undefined {
    return this.#open().find((record) => record.source === source && hasWaitingMoves(record));
  }

  #open(): readonly EvacuationRecord[] {
    return [...this.#records.values()].filter(isOpen);
  }

  /** The remaps of a stopped evacuation continue, and its record does not follow them. */
  #viewOf(record: EvacuationRecord): Evacuation {
    const view = evacuationOf(record.phase === "stopped" ? observe(record, this.#facts) : record);
    const inUseCause = this.#useCauses.get(record.id);
    return inUseCause === undefined ? view : { ...view, inUseCause };
  }

  #advanceLater(records: readonly EvacuationRecord[]): void {
    const isScheduled = this.#due.size > 0;
    for (const { id } of records) this.#due.add(id);
    if (isScheduled || this.#due.size === 0) return;
    const advanceDue = async (): Promise<Result<void>> => {
      const due = this.#open().filter(({ id }) => this.#due.has(id));
      this.#due.clear();
      await Promise.all(due.map((record) => this.#advance(record)));
      return accept(undefined);
    };
    // If the queue is full, the next interval tries again.
    void this.#turns.take(advanceDue).then((turn) => turn.ok || this.#due.clear());
  }

  async #advance(before: EvacuationRecord): Promise<void> {
    const { reconciler, clock } = this.#options;
    if (before.inverseOf !== undefined) await this.#undos.abortRemapsBefore(before);
    let record = observe(before, this.#facts);
    let hasRefusal = false;
    // Each round ends the wait of at least one move. A move that starts no remap makes room for the next.
    for (let due = this.#startable(record); due.length > 0; due = this.#startable(record)) {
      const current = record;
      const after = new Map(
        await Promise.all(due.map(async (move) => [move, await this.#begin(current, move)] as const)),
      );
      if (reconciler.stopped) return;
      hasRefusal ||= [...after.values()].some(({ state }) => state === "failed");
      const moves = record.moves.map((move) => after.get(move) ?? move);
      record = withMoves(record, moves);
    }
    record = await this.#drains.review(record);
    const nowMs = clock.monotonicMs();
    if (record !== before && !this.#storeAtMs.has(record.id)) this.#storeAtMs.set(record.id, nowMs + checkpointMs);
    const isCheckpointDue = (this.#storeAtMs.get(record.id) ?? Number.POSITIVE_INFINITY) <= nowMs;
    if (hasRefusal || record.phase !== before.phase || isCheckpointDue) await this.#store(record);
    else if (record !== before) this.#keep(record);
  }

  /** A move waits for nodes that may be about to connect, instead of being refused (SPEC R18). */
  #startable(record: EvacuationRecord): readonly EvacuationMove[] {
    const { policy, moves } = record;
    // Remaps that pass their switch together are stored one after the other. The first ones alone would make room for a small batch.
    const isStoring = ({ state, remap }: EvacuationMove): boolean =>
      state === "switching" && this.#options.reconciler.isStoring(remap ?? "");
    if (moves.some(isStoring)) return [];
    return dueMoves(record, this.#facts).filter(
      (move) => reasonToWait(nodesOfRemap({ ...move, policy }), this.#options) === undefined,
    );
  }

  async #begin(record: EvacuationRecord, move: EvacuationMove): Promise<EvacuationMove> {
    const { source, policy, requestedBy } = record;
    const settled = withoutRemap(source, move, this.#facts);
    if (settled !== undefined) return settled;
    const { address, target } = move;
    const strict = record.drain && { needsServersExcept: record.drain.ignorePorts };
    const request = { address, target, policy, ...strict, requestedBy, idempotencyKey: keyOfMove(record, move) };
    const created = await this.#options.remaps.create(request, record.undo ? undefined : source);
    if (created.ok) return moveOf(created.value);
    return withoutRemap(source, move, this.#facts) ?? failed(move, created.error);
  }

  #stop(record: EvacuationRecord, reason: string, by: string): Promise<Result<Evacuation>> {
    const entry = { by, evacuation: record.id, instance: record.source, reason };
    return this.#store(stopped(observe(record, this.#facts), reason), { action: "evacuation-stop", entry });
  }

  /** Stores the next step. A failure ends the leadership. */
  async #store(changed: EvacuationRecord, audit?: Audit): Promise<Result<Evacuation>> {
    const { reconciler, store, clock, log } = this.#options;
    const final = this.#ended.has(changed.id) ? changed : concluded(changed, this.#facts);
    const record = { ...final, step: changed.step + 1, storedAtMs: clock.nowMs() };
    const [use] = record.inUse === undefined ? [] : this.#facts.usesOf(record.source);
    if (use !== undefined) this.#useCauses.set(record.id, useCause(use));
    const written = await reconciler.write(() => store.putEvacuation(record, audit));
    if (!written.ok) return written;
    const { id, source, phase } = record;
    if (phase !== this.#records.get(id)?.phase) log.info({ evacuation: id, source, phase }, "evacuation advanced");
    this.#storeAtMs.delete(id);
    this.#keep(record);
    return accept(this.#viewOf(record));
  }

  #keep(record: EvacuationRecord): void {
    if (!this.#options.reconciler.stopped) this.#hosts.note(record, !this.#records.has(record.id));
    this.#records.set(record.id, record);
    if (!isOpen(record)) this.#ended.add(record.id);
    for (const oldest of [...this.#ended].slice(0, -endedEvacuationsMax)) {
      const old = this.#records.get(oldest);
      if (old?.drain?.changedCordon && this.#options.cluster.inventory.cordoned.has(old.source)) continue;
      this.#ended.delete(oldest);
      this.#records.delete(oldest);
      this.#useCauses.delete(oldest);
    }
    const { drains } = this.#options.cluster;
    const own = this.#recordsOf(record.source);
    if (!this.#options.reconciler.stopped) this.#orders.note(record.source, own);
    const drain = currentDrainOf(own);
    if (drain === undefined) drains.delete(record.source);
    else drains.set(record.source, currentDrainAt(this.#options.clock.nowMs(), drain));
    for (const watcher of this.#watchers) watcher(record.id);
  }
}

const beyondLimits: Failure = refuse(
  "LIMIT_EXCEEDED",
  `at most ${openMax} evacuations can be open, each with at most ${movesMax} remaps: wait until drains have ended`,
);

function usedKey({ idempotencyKey, id, source }: EvacuationRecord): Failure {
  const message = `idempotency key ${idempotencyKey} was already used for evacuation ${id} of ${source}: use a new key`;
  return refuse("INVALID_ARGUMENT", message);
}
