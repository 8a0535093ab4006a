/**
 * Notices that a host no longer forwards packets: they enter, and none leaves. The cause is mostly a firewall that another
 * program has started.
 */

/** Fewer packets may just be on their way. */
const heldMin = 3n;
/** Readings without a new packet after which the last finding no longer counts. */
const quietReadingsMax = 60;

/** Counters of the same packets before and after the hooks of the host's firewall. */
export interface PassedPackets {
  readonly entered: bigint;
  readonly left: bigint;
}

export class HeldPackets {
  /** The counters when the last packet left. */
  #last: PassedPackets | undefined;
  #entered = 0n;
  #quietReadings = 0;

  /**
   * Returns whether the host holds the packets back, according to a new reading of the counters. Without new packets
   * that is not known after a while: a router may send none to a gateway until it is ready again.
   */
  areHeld(now: PassedPackets): boolean {
    const last = this.#last;
    this.#quietReadings = now.entered === this.#entered ? this.#quietReadings + 1 : 0;
    this.#entered = now.entered;
    const isQuiet = this.#quietReadings >= quietReadingsMax;
    if (last === undefined || now.left !== last.left || now.entered < last.entered || isQuiet) {
      this.#last = now;
      return false;
    }
    return now.entered - last.entered >= heldMin;
  }
}
