/**
 * Decides which reports to one peer have this host's own address as their source. Pure.
 *
 * A peer without baton's rules passes reports to its firewall, which may ban their sender. So reports are anonymous until the
 * peer shows its rules. Some networks drop anonymous packets, so a few reports name this host all the same.
 */
import type { IpAddress } from "../core/flow/address.ts";

/** The pauses between the reports that name this host. Detectors of port scans commonly allow ten packets in five minutes. */
const pausesMs = { first: 2_000, factor: 8, max: 600_000 } as const;

export class ReportSources {
  #known: ReadonlySet<IpAddress> = new Set();
  #pauseMs: number = pausesMs.first;
  #dueMs = 0;
  #turn = 0;

  isAnonymous(address: IpAddress): boolean {
    return !this.#known.has(address);
  }

  /**
   * Returns the address, if any, for which a further report shall name this host now.
   * @param known the shared addresses for which the peer has rules
   */
  update(shared: readonly IpAddress[], known: ReadonlySet<IpAddress>, nowMs: number): IpAddress | undefined {
    if (known.size > this.#known.size) {
      this.#pauseMs = pausesMs.first;
      this.#dueMs = nowMs;
    }
    this.#known = known;
    const unknown = shared.filter((address) => !known.has(address));
    if (unknown.length === 0 || nowMs < this.#dueMs) return undefined;
    this.#dueMs = nowMs + this.#pauseMs;
    this.#pauseMs = Math.min(this.#pauseMs * pausesMs.factor, pausesMs.max);
    return unknown[this.#turn++ % unknown.length];
  }
}
