/** What the leader does for the undo of a drain or a resume besides its evacuation. See src/core/evacuation/inverse.ts. */

import { type EvacuationPlan, type EvacuationQuery, movesIn, type UndoOrder } from "../../core/api/evacuation.ts";
import { accept, type Failure, type Result, refuse } from "../../core/api/result.ts";
import { cordoningOf, type DrainPlan } from "../../core/evacuation/drain.ts";
import { type Inverse, type LastMove, planInverse } from "../../core/evacuation/inverse.ts";
import { isBeforeFlip } from "../../core/evacuation/plan.ts";
import { type EvacuationRecord, isUnderWay, keyOfMove, type ProgressFacts } from "../../core/evacuation/progress.ts";
import { notUndone } from "../../core/evacuation/undo.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { emptyStatus } from "../../core/node/status.ts";
import { clientEvidenceOf } from "../../core/remap/client-evidence.ts";
import { remapOf } from "../../core/remap/view.ts";
import type { Reconciler } from "../reconciler.ts";
import type { Drains } from "./drains.ts";
import type { FactSources } from "./facts.ts";
import type { FailedTarget, TestedPort } from "./target-tests.ts";

interface Parts extends FactSources {
  readonly reconciler: Reconciler;
  readonly drains: Drains;
  readonly facts: ProgressFacts;
  /** The instance's evacuations in their present state, oldest first. */
  recordsOf(source: string): readonly EvacuationRecord[];
  plan(query: EvacuationQuery, failed: readonly FailedTarget[]): Result<EvacuationPlan>;
}

export interface UndoPlan extends Pick<Inverse, "query" | "changesCordon"> {
  readonly plan: DrainPlan;
  /** The evacuations from which the targets' ports follow. */
  readonly earlier: readonly EvacuationRecord[];
  /** Why the targets are not the earlier holders. */
  readonly obstacle?: string;
}

/** After a takeover, all agents that work have reported within this time. */
const firstReportsMs = 10_000;

export class Undos {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** `records`: the repetitions of the drain or the resume. `failed`: the test connections that have failed. */
  plan(order: UndoOrder, records: readonly EvacuationRecord[], failed: readonly FailedTarget[]): Result<UndoPlan> {
    const { cluster, facts, recordsOf, drains } = this.#parts;
    const { source } = order;
    const isCordoned = cluster.inventory.cordoned.has(source);
    const inverse = planInverse(order, records, { ...facts, isCordoned, lastMoveOf: (one) => this.#lastMoveOf(one) });
    if (!inverse.ok) return inverse;
    const { query, moves, changesCordon } = inverse.value;
    const { policy, undo } = query;
    const plan: DrainPlan = {
      source,
      policy,
      moves,
      underWay: [],
      emptied: [],
      isInverse: true,
      ...(undo && { undo }),
    };
    const earlier = undo ? notUndone(recordsOf(source)) : records;
    const refusal =
      this.#holderRefusal(inverse.value, records) ?? drains.refusalOf(this.#atRest(plan), query.drain, earlier, failed);
    if (refusal === undefined) return accept({ query, plan, earlier, changesCordon });
    const unreported = this.#unreported();
    if (unreported !== undefined) return refuse("NOT_LEADER", `${unreported} has not reported its servers yet: retry`);
    // The clients fail at the resumed instance, so any other host is better.
    const other = undo ? refusal : this.#parts.plan(query, failed);
    if (!other.ok) return refusal;
    const leaving = new Set([...moves.map(({ address }) => address), ...inverse.value.forgotten]);
    const elsewhere = { ...other.value, moves: other.value.moves.filter((one) => leaving.has(one.address)) };
    const obstacle = refusal.error.message;
    return accept({ query, plan: { ...elsewhere, underWay: [] }, earlier, changesCordon, obstacle });
  }

  portsToTest({ plan, query, earlier }: UndoPlan): TestedPort[] {
    return this.#parts.drains.portsToTest(this.#atRest(plan), query.drain, earlier);
  }

  /** What the first record of the inverse stores besides the fields of every evacuation. */
  fieldsOf(
    { plan, query, changesCordon, obstacle }: UndoPlan,
    records: readonly EvacuationRecord[],
  ): Pick<EvacuationRecord, "drain" | "inverseOf" | "obstacle"> {
    const { drains, recordsOf } = this.#parts;
    // The next resume waits for the servers from before the drain, of which some may have stopped by now.
    const drain = plan.undo ? undefined : cordoningOf(recordsOf(plan.source).filter(({ undo }) => !undo))?.drain;
    return {
      drain: {
        ignorePorts: drains.portsToIgnore(this.#atRest(plan), query.drain),
        serverPorts: drain?.serverPorts ?? [],
        changedCordon: changesCordon,
      },
      inverseOf: records.map(({ id }) => id),
      ...(obstacle !== undefined && { obstacle }),
    };
  }

  /** Aborts the remaps of the undone evacuations that have not flipped. One that flips meanwhile gets its move back later. */
  async abortRemapsBefore(inverse: EvacuationRecord): Promise<void> {
    const { inverseOf, source, requestedBy: by } = inverse;
    if (inverseOf === undefined || inverse.phase !== "moving") return;
    const { facts, reconciler, recordsOf } = this.#parts;
    const remaps = recordsOf(source)
      .filter(({ id }) => inverseOf.includes(id))
      .flatMap((record) => movesIn("switching", record))
      .flatMap(({ remap, adopted }) => (remap === undefined || adopted ? [] : (facts.remap(remap) ?? [])));
    await Promise.all(
      remaps
        .filter(isBeforeFlip)
        .map(({ id }) =>
          reconciler.command(id, { kind: "abort", by }, { action: "remap-abort", entry: { by, remap: id } }),
        ),
    );
  }

  /** An agent that has connected to a new leader seems to have no servers until its first report. */
  #unreported(): string | undefined {
    const { cluster, reconciler } = this.#parts;
    if (reconciler.ledMs >= firstReportsMs) return undefined;
    return [...cluster.world.agents].find(([, { connected, status }]) => connected && status === emptyStatus)?.[0];
  }

  /** An earlier holder whose own evacuation has begun since may be switched off at any time. */
  #holderRefusal({ query, moves, forgotten }: Inverse, records: readonly EvacuationRecord[]): Failure | undefined {
    if (forgotten.length > 0)
      return refuse("UNKNOWN_REMAP", `the earlier holder of ${forgotten[0]} is not known any more`);
    const sinceMs = records[0]?.startedAtMs ?? 0;
    const drained = [...new Set(query.undo ? [] : moves.map(({ target }) => target))].find((holder) =>
      notUndone(this.#parts.recordsOf(holder)).some(({ startedAtMs }) => startedAtMs >= sinceMs),
    );
    return drained === undefined ? undefined : refuse("INSTANCE_DOWN", `${drained} has been drained since`);
  }

  /** Only the moves that could start now have a preview. The remap of each other one tests its target itself. */
  #atRest(plan: DrainPlan): DrainPlan {
    const { facts } = this.#parts;
    const moves = plan.moves.filter(
      ({ address, target }) => (facts.address(address)?.instance ?? target) !== target && !isUnderWay(address, facts),
    );
    return { ...plan, moves };
  }

  #lastMoveOf(address: IpAddress): LastMove | undefined {
    const { cluster, recordsOf } = this.#parts;
    const last = cluster.addressRemaps(address)?.flipped[0];
    if (last === undefined) return undefined;
    const { source, target, idempotencyKey } = last.record;
    const startedBy = [...recordsOf(source), ...recordsOf(target)].find(
      (one) => keyOfMove(one, { address, target }) === idempotencyKey,
    );
    return { remap: remapOf(last), startedBy, outcome: clientEvidenceOf(last, cluster.world).outcome };
  }
}
