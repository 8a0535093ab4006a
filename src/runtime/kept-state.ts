/**
 * Keeps the newest state on disk, without letting its caller wait for the disk. One write runs at a time, and of the states
 * that arrive meanwhile only the newest is written. A failed write is retried until it succeeds or a newer state replaces it.
 */
import { isDiskOverdue } from "./disk-queue.ts";

export interface KeptStateOptions<State> {
  /** Rejects if the state could not be written. */
  readonly write: (state: State) => Promise<void>;
  readonly onError: (error: unknown) => void;
  readonly retryMs?: number;
}

const retryDefaultMs = 5_000;

export class KeptState<State> implements AsyncDisposable {
  readonly #options: KeptStateOptions<State>;
  #newest: State | undefined;
  #failed = false;
  #writing: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(options: KeptStateOptions<State>) {
    this.#options = options;
  }

  /** True if the last write has failed, or the present one is overdue. After a reboot, an older state would be loaded. */
  get behind(): boolean {
    return this.#failed || (this.#writing !== undefined && isDiskOverdue());
  }

  keep(state: State): void {
    this.#newest = state;
    clearTimeout(this.#timer);
    this.#writing ??= this.#writeNewest();
  }

  /** Resolves when the newest state is on disk, or its write has failed. */
  async settled(): Promise<void> {
    await this.#writing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.settled();
    clearTimeout(this.#timer);
  }

  async #writeNewest(): Promise<void> {
    let state: State;
    do {
      state = this.#newest as State;
      await this.#attempt(state);
    } while (state !== this.#newest);
    this.#writing = undefined;
    if (this.#failed) this.#timer = setTimeout(() => this.keep(state), this.#options.retryMs ?? retryDefaultMs).unref();
  }

  async #attempt(state: State): Promise<void> {
    try {
      await this.#options.write(state);
      this.#failed = false;
    } catch (error) {
      this.#failed = true;
      this.#options.onError(error);
    }
  }
}
