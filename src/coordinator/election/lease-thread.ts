/**
 * Renews the lease of a leading coordinator in a thread of its own, so that a renewal never waits for what the main thread
 * reads or computes.
 */
import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { systemClock } from "../../runtime/clock.ts";
import { siblingModule } from "../../runtime/installation.ts";
import { everyPulse } from "../../runtime/pulse.ts";
import type { Lease } from "../store/stored.ts";
import { type LeaseOrder, type LeaseWorkerStart, sharedNowMs, sharedTime } from "./lease-protocol.ts";
import type { LeaseRenewal } from "./lease-renewal.ts";

const worker = siblingModule("lease-worker", import.meta.url);
/** Interval at which the main thread shows that it does not hang. */
const aliveMs = 500;
/** Maximum time that a stopping process waits for its lease to be released. Otherwise the lease expires. */
const endMs = 2_000;

export interface LeaseThreadOptions {
  readonly bus: LeaseWorkerStart["bus"];
  readonly identityFile?: string | undefined;
  readonly intervalMs: number;
  /** A lease that was not renewed for this long stays lost. Default: no limit. */
  readonly validMs?: number;
  /** The thread has failed, so the lease is no longer renewed. */
  readonly onError: (error: unknown) => void;
}

export class LeaseThread implements LeaseRenewal, AsyncDisposable {
  readonly #worker: Worker;
  readonly #times = new BigInt64Array(new SharedArrayBuffer(2 * BigInt64Array.BYTES_PER_ELEMENT));
  readonly #alive: Disposable;
  readonly ready: Promise<void>;

  constructor({ bus, identityFile, intervalMs, validMs = Number.POSITIVE_INFINITY, onError }: LeaseThreadOptions) {
    this.#showAlive();
    const workerData: LeaseWorkerStart = { bus, identityFile, intervalMs, validMs, times: this.#times };
    this.#worker = new Worker(worker, { workerData, name: "lease" });
    this.#worker.on("error", onError);
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#worker.once("message", () => resolve());
    this.ready = promise;
    this.#alive = everyPulse(systemClock, aliveMs, () => this.#showAlive());
  }

  nowMs(): number {
    return sharedNowMs();
  }

  hold(key: string, lease: Lease, writer: string, createdMs: number): void {
    Atomics.store(this.#times, sharedTime.renewed, BigInt(createdMs));
    this.#order({ kind: "hold", key, lease, writer });
  }

  ageMs(): number {
    return sharedNowMs() - Number(Atomics.load(this.#times, sharedTime.renewed));
  }

  release(): void {
    this.#order({ kind: "release" });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#alive[Symbol.dispose]();
    const exited = once(this.#worker, "exit");
    this.#order({ kind: "end" });
    const timer = setTimeout(() => void this.#worker.terminate(), endMs);
    await exited;
    clearTimeout(timer);
  }

  #order(order: LeaseOrder): void {
    this.#worker.postMessage(order);
  }

  #showAlive(): void {
    Atomics.store(this.#times, sharedTime.alive, BigInt(sharedNowMs()));
  }
}
