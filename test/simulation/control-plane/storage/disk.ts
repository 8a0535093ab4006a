/** The disk of one host in simulated time. Reads always work, as on a frozen file system. Writes may be slow, or wait. */
import type { Clock } from "../../../../src/runtime/clock.ts";

export class Disk {
  /** No other disk of the run has it. */
  readonly directory: string;
  /** Time of each write. */
  writeMs = 0;
  readonly #clock: Clock;
  #stalledAtMs: number | undefined;
  readonly #waiting: (() => void)[] = [];

  constructor(directory: string, clock: Clock) {
    this.directory = directory;
    this.#clock = clock;
  }

  /** For how long no write has completed; 0 without a stall. */
  get stalledMs(): number {
    return this.#stalledAtMs === undefined ? 0 : this.#clock.monotonicMs() - this.#stalledAtMs;
  }

  stall(): void {
    this.#stalledAtMs ??= this.#clock.monotonicMs();
  }

  resume(): void {
    this.#stalledAtMs = undefined;
    for (const done of this.#waiting.splice(0)) done();
  }

  /** Calls `done` when the write has completed. Writes complete in their order. */
  write(done: () => void): void {
    if (this.#stalledAtMs === undefined && this.writeMs === 0 && this.#waiting.length === 0) done();
    else {
      this.#waiting.push(done);
      this.#clock.after(this.writeMs, () => this.#stalledAtMs === undefined && this.#waiting.shift()?.());
    }
  }

  written(): Promise<void> {
    return new Promise((resolve) => this.write(resolve));
  }
}
