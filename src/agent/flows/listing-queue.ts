/** Runs listings of the kernel one after the other. At most one per address waits. */
import type { IpAddress } from "../../flow/address.ts";

export class ListingQueue {
  #last: Promise<void> = Promise.resolve();
  readonly #waiting = new Map<IpAddress, Promise<void>>();

  /** Queues a listing, or joins the one that already waits for the address. Rejects if the listing fails. */
  take(address: IpAddress, work: () => Promise<void>): Promise<void> {
    const waiting = this.#waiting.get(address);
    if (waiting !== undefined) return waiting;
    const turn = this.#last.then(() => {
      this.#waiting.delete(address);
      return work();
    });
    this.#waiting.set(address, turn);
    this.#last = turn.catch(() => undefined);
    return turn;
  }
}
