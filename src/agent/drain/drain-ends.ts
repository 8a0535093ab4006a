/** Counts who has ended the connections that one drain had at its switch. */

import { withoutOwnResets } from "../../core/api/end-counts.ts";
import type { EndCounts } from "../../core/api/remap.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { EndWatch, Listed } from "../../host/connections/end-watch.ts";

export type Ends = Pick<EndWatch, "add" | "read" | "forget">;

export class DrainEnds implements Disposable {
  /** Undefined if the drain has had no TCP connection. */
  counts: EndCounts | undefined;
  /** The connections that the server has reset, and those that ended because it stopped. */
  interrupted = 0;
  readonly #own: IpAddress;
  readonly #watch: Ends;
  /** The two kinds are listed at different times. */
  readonly #listed = new Set<keyof Listed>();
  #isOver = false;

  constructor(own: IpAddress, watch: Ends) {
    this.#own = own;
    this.#watch = watch;
  }

  /** Only the first listing of each kind counts. */
  note<Kind extends keyof Listed>(kind: Kind, connections: Required<Listed>[Kind]): void {
    if (this.#isOver || this.#listed.has(kind)) return;
    this.#listed.add(kind);
    this.#watch.add(this.#own, { [kind]: connections });
  }

  /**
   * @param ownResets the connections that baton or a timeout has ended so far
   * @param left the TCP connections that are left: some, none, or only such that are about to be cut
   */
  count(ownResets: number, left: "some" | "none" | "cut"): void {
    const seen = this.#isOver ? undefined : this.#watch.read(this.#own, left !== "some");
    if (seen === undefined) return;
    this.counts = withoutOwnResets(seen.counts, ownResets);
    this.interrupted = this.counts.resetByServer + seen.stopped;
    if (left === "cut" || (left === "none" && !seen.isUndecided)) this[Symbol.dispose]();
  }

  [Symbol.dispose](): void {
    if (!this.#isOver && this.#listed.size > 0) this.#watch.forget(this.#own);
    this.#isOver = true;
  }
}
