/**
 * The process and the disk of the store's server. Like nats-server, it stores nothing after a failed write until it restarts.
 * The product decides about that restart.
 */
import { pino } from "pino";
import {
  type RestartableServer,
  ServerRecovery,
  type StoreDisk,
} from "../../../src/coordinator/control-hosts/server-recovery.ts";
import type { Clock } from "../../../src/runtime/clock.ts";
import type { MemoryKv } from "../../support/memory-kv.ts";

const fault = "no space left on device";
const restartMs = 1_000;
const log = pino({ enabled: false });

export class StoreServer implements RestartableServer {
  readonly #store: MemoryKv;
  readonly #onStop: () => void;
  #fullUntilMs = 0;
  /** The store's run in which a write has failed. */
  #failedRun: number | undefined;
  #recovery: ServerRecovery | undefined;

  constructor(store: MemoryKv, onStop: () => void) {
    this.#store = store;
    this.#onStop = onStop;
    store.acceptsWrite = () => {
      if (this.#isFull) this.#failedRun = store.run;
      return !this.isStuck;
    };
  }

  get pid(): number | undefined {
    return this.#store.isUp ? this.#store.run : undefined;
  }

  get isStuck(): boolean {
    return this.#failedRun === this.#store.run;
  }

  /** What the coordinator beside it reports. */
  get trouble(): string | undefined {
    return this.#recovery?.trouble;
  }

  /** `clock`: of a new process of the coordinator beside it. The watch ends with that clock. */
  watchFrom(clock: Clock): void {
    const writeFault = async (): Promise<string | undefined> => (this.isStuck ? fault : undefined);
    this.#recovery = new ServerRecovery({ server: this, writeFault, clock, log });
    void this.#recovery.run(new AbortController().signal);
  }

  fillDisk(forMs: number): void {
    this.#fullUntilMs = Math.max(this.#fullUntilMs, this.#store.clock.monotonicMs() + forMs);
  }

  probeDisk = async (): Promise<StoreDisk | undefined> =>
    this.#isFull ? { trouble: fault, freeBytes: 0 } : { trouble: undefined, freeBytes: 1e10 };

  async restart(): Promise<void> {
    this.kill();
    await this.start();
  }

  kill(): void {
    this.#store.stop();
    this.#onStop();
  }

  async start(): Promise<void> {
    this.#store.clock.after(restartMs, () => Object.assign(this.#store, { isUp: true }));
  }

  get #isFull(): boolean {
    return this.#store.clock.monotonicMs() < this.#fullUntilMs;
  }
}
