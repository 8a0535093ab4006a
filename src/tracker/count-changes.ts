/** Remembers at which addresses of a shard the number of flows has changed, so that a reader need not count all again. */
import { randomUUID } from "node:crypto";
import type { IpAddress } from "../core/flow/address.ts";

/** Addresses without flows stay in the list. When it is this long it begins anew, and readers count all again. */
const addressesMax = 100_000;

export class CountChanges {
  /** Undefined until somebody reads. */
  #history: string | undefined;
  #readings = 0;
  /** The number of readings before the last change of each address. */
  readonly #changed = new Map<IpAddress, number>();

  note(address: IpAddress): void {
    if (this.#history === undefined || this.#changed.set(address, this.#readings).size <= addressesMax) return;
    this.#history = undefined;
    this.#changed.clear();
  }

  /** `after`: the cursor of an earlier reading. `addresses` is undefined if it is not one of this list. */
  read(after: string): { readonly cursor: string; readonly addresses: readonly IpAddress[] | undefined } {
    this.#history ??= randomUUID();
    const [history, reading] = after.split(" ");
    const since = Number(reading);
    const isKnown = history === this.#history && since <= this.#readings;
    const cursor = `${this.#history} ${++this.#readings}`;
    if (!isKnown) return { cursor, addresses: undefined };
    const addresses: IpAddress[] = [];
    for (const [address, readings] of this.#changed) if (readings >= since) addresses.push(address);
    return { cursor, addresses };
  }
}
