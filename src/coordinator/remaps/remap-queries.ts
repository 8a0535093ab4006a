/**
 * Queries to the trackers, the event stream and drivers that remaps need.
 *
 * The state machine requests a query at every evaluation until it has the answer. Therefore a query runs once at a
 * time, and starts again only after {@link pauseMs}.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import type { ShardPosition } from "../../core/node/state.ts";
import type { RemapState } from "../../core/remap/record.ts";
import type { RemapEvent } from "../../core/remap/transition.ts";
import type { Dependencies } from "../dependencies.ts";

/** Minimum time between two starts of the same query. */
const pauseMs = 500;
/** Timeout of one query. Then it may start again. */
const answerTimeoutMs = 5_000;

export class RemapQueries {
  readonly #dependencies: Dependencies;
  readonly #deliver: (remap: string, event: RemapEvent) => void;
  readonly #running = new Map<string, AbortController>();
  readonly #startedMs = new Map<string, number>();
  readonly #driven = new Set<string>();
  #stopped = false;

  constructor(dependencies: Dependencies, deliver: (remap: string, event: RemapEvent) => void) {
    this.#dependencies = dependencies;
    this.#deliver = deliver;
  }

  stop(): void {
    this.#stopped = true;
    for (const query of this.#running.values()) query.abort(new Error("this coordinator no longer leads"));
  }

  barrier(remap: string, id: string, positions: readonly ShardPosition[]): void {
    this.#run(`barrier ${id}`, async (signal) => {
      try {
        await this.#dependencies.tracker.barrier(positions, signal);
        return () => this.#deliver(remap, { kind: "barrier", id, passed: true });
      } catch (error) {
        const message = error instanceof Error ? error.message : String(error);
        return () => this.#deliver(remap, { kind: "barrier", id, passed: false, message });
      }
    });
  }

  count(remap: string, address: IpAddress, owner: string): void {
    this.#run(`count ${remap}`, async (signal) => {
      const flows = await this.#dependencies.tracker.count(address, owner, signal).catch(() => undefined);
      return () => flows !== undefined && this.#deliver(remap, { kind: "counted", flows });
    });
  }

  own(remap: string, address: IpAddress, target: string, generation: bigint): void {
    this.#run(`own ${remap}`, async (signal) => {
      const published = await this.#dependencies.events.owned(address, target, generation, signal).then(
        () => true,
        () => false,
      );
      return () => published && this.#deliver(remap, { kind: "owned" });
    });
  }

  /** Has no time limit, because the driver's calls have their own. */
  drive(state: RemapState, isWanted: () => boolean): void {
    const { id } = state.record;
    if (this.#stopped || this.#driven.has(id)) return;
    this.#driven.add(id);
    void this.#dependencies
      .driveFlip(state, {
        isWanted,
        report: (report) => !this.#stopped && this.#deliver(id, { kind: "driven", report }),
      })
      .catch(() => undefined)
      .finally(() => this.#driven.delete(id));
  }

  #run(key: string, query: (signal: AbortSignal) => Promise<() => void>): void {
    const { clock } = this.#dependencies;
    const now = clock.monotonicMs();
    const started = this.#startedMs.get(key);
    if (this.#stopped || this.#running.has(key) || (started !== undefined && now - started < pauseMs)) return;
    const end = new AbortController();
    this.#running.set(key, end);
    this.#startedMs.set(key, now);
    this.#forgetOld(now);
    const timer = clock.after(answerTimeoutMs, () => end.abort(new Error(`no answer within ${answerTimeoutMs} ms`)));
    void query(end.signal).then((deliver) => {
      timer[Symbol.dispose]();
      this.#running.delete(key);
      if (!this.#stopped) deliver();
    });
  }

  #forgetOld(now: number): void {
    for (const [key, started] of this.#startedMs) {
      if (now - started < pauseMs) return;
      if (!this.#running.has(key)) this.#startedMs.delete(key);
    }
  }
}
