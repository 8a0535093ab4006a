/**
 * Measures how soon crashes are noticed and known, and which living nodes were declared dead. The caller reports faults
 * and every change of a belief.
 */
import { alive, type Belief, type Beliefs, dead, suspect } from "./beliefs.ts";

export interface CrashRecord {
  readonly node: number;
  readonly atMs: number;
  /**
   * Times of the first suspicion, of the first confirmation, and from which no running node believed the node alive.
   */
  suspectedMs?: number;
  confirmedMs?: number;
  everywhereMs?: number;
  /** Time at which the node's process started again. */
  startedMs?: number;
}

export interface DeathOfLiving {
  readonly atMs: number;
  readonly holder: number;
  readonly subject: number;
  /** The subject was not affected by any fault. */
  readonly isHealthy: boolean;
}

/** Maximum number of records with details. All deaths are counted. */
const keptMax = 20;

/**
 * A process that has just started was dead a moment ago. Others may still declare it dead for this long, until they
 * learn that it is back.
 */
const comebackMs = 2_000;

export class Measurements {
  readonly #beliefs: Beliefs;
  readonly #crashes = new Map<number, CrashRecord>();
  readonly #ended: CrashRecord[] = [];
  readonly #startedMs = new Map<number, number>();
  /** Nodes that were affected by a fault. Wrong beliefs of these nodes and about them are expected. */
  readonly #affected = new Set<number>();
  readonly deathsOfLiving: DeathOfLiving[] = [];
  /** How often a node without a fault declared another node without a fault dead. */
  falsePositives = 0;
  /** How often a node without a fault declared a node dead whose process had not ended. */
  livingDeclaredDead = 0;
  suspicions = 0;
  #convergedSinceMs: number | undefined;

  constructor(beliefs: Beliefs) {
    this.#beliefs = beliefs;
  }

  get crashes(): readonly CrashRecord[] {
    return [...this.#ended, ...this.#crashes.values()];
  }

  /** Time since which all beliefs are correct; undefined if some are wrong. */
  get convergedSinceMs(): number | undefined {
    return this.#convergedSinceMs;
  }

  markAffected(nodes: readonly number[]): void {
    for (const node of nodes) this.#affected.add(node);
  }

  crashed(nodes: readonly number[], atMs: number): void {
    for (const node of nodes) this.#crashes.set(node, { node, atMs });
  }

  started(node: number, atMs: number): void {
    this.#startedMs.set(node, atMs);
    const record = this.#crashes.get(node);
    if (record === undefined) return;
    record.startedMs = atMs;
    this.#crashes.delete(node);
    this.#ended.push(record);
  }

  /**
   * Updates {@link convergedSinceMs}. Must also be called after faults, because they change which beliefs are wrong.
   */
  judge(atMs: number): void {
    if (this.#beliefs.wrong > 0) this.#convergedSinceMs = undefined;
    else this.#convergedSinceMs ??= atMs;
  }

  believed(holder: number, subject: number, belief: Belief, atMs: number): void {
    this.#beliefs.believe(holder, subject, belief);
    this.judge(atMs);
    if (belief === suspect) this.suspicions++;
    const record = this.#crashes.get(subject);
    if (record !== undefined) this.#recordCrash(record, belief, atMs);
    else if (belief === dead) this.#recordDeath(holder, subject, atMs);
  }

  #recordCrash(record: CrashRecord, belief: Belief, atMs: number): void {
    if (belief === alive) return;
    record.suspectedMs ??= atMs;
    if (belief === dead) record.confirmedMs ??= atMs;
    if (this.#beliefs.wrongAbout(record.node) === 0) record.everywhereMs ??= atMs;
  }

  #recordDeath(holder: number, subject: number, atMs: number): void {
    const truth = this.#beliefs.truthOf(subject);
    if (truth === "crashed" || truth === "left" || this.#affected.has(holder)) return;
    if (atMs - (this.#startedMs.get(subject) ?? Number.NEGATIVE_INFINITY) < comebackMs) return;
    const isHealthy = !this.#affected.has(subject);
    this.livingDeclaredDead++;
    if (isHealthy) this.falsePositives++;
    const count = isHealthy ? this.falsePositives : this.livingDeclaredDead;
    if (count <= keptMax) this.deathsOfLiving.push({ atMs, holder, subject, isHealthy });
  }
}
