/** Runs listings of the kernel one after the other. At most one of each subject waits. */

export class ListingQueue {
  #last: Promise<void> = Promise.resolve();
  readonly #waiting = new Map<string, Promise<void>>();

  /** Queues a listing, or joins the one that already waits for the subject. Rejects if the listing fails. */
  take(subject: string, work: () => Promise<void>): Promise<void> {
    const waiting = this.#waiting.get(subject);
    if (waiting !== undefined) return waiting;
    const turn = this.#last.then(() => {
      this.#waiting.delete(subject);
      return work();
    });
    this.#waiting.set(subject, turn);
    this.#last = turn.catch(() => undefined);
    return turn;
  }
}
