/** The wall clock of one host, through libfaketime. nats-server does not use the C library, so it keeps the machine's time. */
import { globSync, renameSync, writeFileSync } from "node:fs";

export const faketimeLibrary: string | undefined = globSync("/usr/lib/*/faketime/libfaketimeMT.so.1")[0];

export class HostClock {
  readonly #file: string;
  #offsetSeconds = 0;

  constructor(file: string) {
    this.#file = file;
    this.step(0);
  }

  get nowMs(): number {
    return Date.now() + this.#offsetSeconds * 1_000;
  }

  /** For the programs of the host. */
  get variables(): Readonly<Record<string, string>> {
    return {
      LD_PRELOAD: faketimeLibrary ?? "",
      FAKETIME_TIMESTAMP_FILE: this.#file,
      FAKETIME_CACHE_DURATION: "1",
      FAKETIME_DONT_FAKE_MONOTONIC: "1",
      FAKETIME_FORCE_MONOTONIC_FIX: "0",
      NO_FAKE_STAT: "1",
    };
  }

  /** A negative step sets the clock back. Running programs see it within two seconds. */
  step(seconds: number): void {
    this.#offsetSeconds += seconds;
    writeFileSync(`${this.#file}.new`, `${this.#offsetSeconds < 0 ? "" : "+"}${this.#offsetSeconds}\n`);
    renameSync(`${this.#file}.new`, this.#file);
  }
}
