/**
 * Writes remaps' records. Each remap has at most one write in flight, and requests for the remap wait until it is done.
 *
 * Invariant: the state machine continues with a record only when it is stored.
 */

import type { BatonError } from "../../core/api/error.ts";
import { type Result, reject } from "../../core/api/result.ts";
import type { AddressRecord } from "../../core/inventory/inventory.ts";
import type { RemapRecord, RemapState } from "../../core/remap/record.ts";
import type { RemapEvent } from "../../core/remap/transition.ts";
import type { Audit, RemapStore } from "../dependencies.ts";
import { type Leadership, noLongerLeader } from "../election/leadership.ts";

/** Maximum number of requests that wait for a write of the same remap. */
const waitingCommandsMax = 64;

/** Result of a command. `back`: the state machine wants a new remap that moves the address back. */
export interface CommandEffect {
  readonly state: RemapState;
  readonly back: boolean;
}

/** An event for a remap, and the caller that waits for its result. */
export interface Request {
  readonly event: RemapEvent;
  /** The operator's action behind the event. */
  readonly audit?: Audit;
  readonly answer?: (answer: Result<CommandEffect>) => void;
}

export class RemapWrites {
  readonly #store: RemapStore;
  readonly #leadership: Leadership;
  readonly #waiting = new Map<string, Request[]>();

  constructor(store: RemapStore, leadership: Leadership) {
    this.#store = store;
    this.#leadership = leadership;
  }

  isWriting(id: string): boolean {
    return this.#waiting.has(id);
  }

  get isWritingAny(): boolean {
    return this.#waiting.size > 0;
  }

  /** Refusal if too many requests wait for this remap. */
  refusal(id: string): BatonError | undefined {
    const waiting = this.#waiting.get(id)?.length ?? 0;
    if (waiting < waitingCommandsMax) return undefined;
    return { code: "LIMIT_EXCEEDED", message: `${waiting} requests are already waiting for remap ${id}: retry later` };
  }

  /** Queues the request behind a write of the remap. Returns false if there is none. */
  queue(id: string, request: Request): boolean {
    const waiting = this.#waiting.get(id);
    waiting?.push(request);
    return waiting !== undefined;
  }

  /**
   * Stores a record. Returns true if it is stored. The remap then still counts as being written until {@link done},
   * because an evaluation before its new state is applied would repeat the step. Returns false if the write failed or
   * the leadership has ended; the waiting requests are then refused.
   */
  async write(record: RemapRecord, places: readonly AddressRecord[], audit?: Audit): Promise<boolean> {
    const { id } = record;
    this.#waiting.set(id, []);
    try {
      for (const place of places) await this.#store.putInventory({ kind: "address-set", record: place });
      await this.#store.putRemap(record, audit);
    } catch (error) {
      this.#refuseAll(this.done(id));
      this.#leadership.storeFailed(error);
      return false;
    }
    if (!this.#leadership.isOver()) return true;
    this.#refuseAll(this.done(id));
    return false;
  }

  /** Ends the write. Returns the requests that waited for it. */
  done(id: string): readonly Request[] {
    const waiting = this.#waiting.get(id) ?? [];
    this.#waiting.delete(id);
    return waiting;
  }

  #refuseAll(requests: readonly Request[]): void {
    for (const { answer } of requests) answer?.(reject(noLongerLeader));
  }
}
