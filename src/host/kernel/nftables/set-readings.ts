/**
 * Lets a loop over many addresses read each set of nftables once. A reading serves until the running code awaits something, or
 * until this process runs commands of nft. So every poll reads the kernel again, and a process sees its own changes.
 */
import { Nftables } from "./nftables.ts";

export class SetReadings<Reading> {
  readonly #readings = new Map<string, Reading>();
  #runs = 0;

  get(name: string, read: () => Reading): Reading {
    if (this.#runs !== Nftables.runs) this.forget();
    this.#runs = Nftables.runs;
    if (this.#readings.has(name)) return this.#readings.get(name) as Reading;
    if (this.#readings.size === 0) queueMicrotask(() => this.forget());
    const reading = read();
    this.#readings.set(name, reading);
    return reading;
  }

  forget(): void {
    this.#readings.clear();
  }
}
