/** Remembers when this host took each address over, until a leader has adopted the takeover. */
import type { SavedClaim } from "../../core/failover/claims.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { ClaimReport } from "../../core/node/claim.ts";
import type { Clock } from "../../runtime/clock.ts";

export interface DatedClaim extends SavedClaim {
  /** By this host's clock. Versions up to 0.4.0 don't save it. */
  readonly takenAtMs?: number;
}

/** A running agent counts elapsed time. It needs the date only after a restart. */
interface Moment {
  readonly wallMs: number;
  readonly monotonicMs: number;
}

export class TakeoverTimes {
  readonly #clock: Pick<Clock, "nowMs" | "monotonicMs">;
  /** Undefined: the time of this takeover is not known. */
  #moments = new Map<IpAddress, Moment | undefined>();

  constructor(clock: Pick<Clock, "nowMs" | "monotonicMs">, saved: readonly DatedClaim[] = []) {
    this.#clock = clock;
    for (const { address, taken, takenAtMs } of saved)
      if (taken !== undefined) this.#moments.set(address, this.#momentAt(takenAtMs));
  }

  /** Notes the time of new takeovers, and forgets those that have ended. Returns the claims to save. */
  update(claims: readonly SavedClaim[]): readonly DatedClaim[] {
    const before = this.#moments;
    this.#moments = new Map();
    return claims.map((claim) => {
      if (claim.taken === undefined) return claim;
      const moment = before.has(claim.address) ? before.get(claim.address) : this.#momentAt(this.#clock.nowMs());
      this.#moments.set(claim.address, moment);
      return moment === undefined ? claim : { ...claim, takenAtMs: moment.wallMs };
    });
  }

  withAges(reports: readonly ClaimReport[]): readonly ClaimReport[] {
    return reports.map((report) => {
      const moment = report.takenFrom === undefined ? undefined : this.#moments.get(report.address);
      if (moment === undefined) return report;
      return { ...report, takenAgoMs: Math.round(this.#clock.monotonicMs() - moment.monotonicMs) };
    });
  }

  /** A date in the future shows that the clock was changed. */
  #momentAt(wallMs: number | undefined): Moment | undefined {
    const nowMs = this.#clock.nowMs();
    if (wallMs === undefined || wallMs > nowMs) return undefined;
    return { wallMs, monotonicMs: this.#clock.monotonicMs() - (nowMs - wallMs) };
  }
}
