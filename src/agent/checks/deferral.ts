/** Limits how long one check stays deferred once its host has the address (SPEC R29). Pure. */
import { deferralMs, type Finding } from "../../core/api/check.ts";

export class Deferral {
  /** Since when the host has had the address, monotonic milliseconds. */
  #heldSinceMs: number | undefined;

  /** What a probe's finding counts as. `reported`: the check's present result. */
  judge(found: Finding, reported: Finding | undefined, holds: boolean, nowMs: number): Finding {
    this.#heldSinceMs = holds ? (this.#heldSinceMs ?? nowMs) : undefined;
    if (found.passing || this.#heldSinceMs === undefined) return found;
    const failed = { passing: false, message: found.message };
    const { deferred, overdue } = reported ?? found;
    // A holder whose server has lost the address gets no time to bind it again.
    if (!deferred && !overdue) return failed;
    // Any failure is deferred meanwhile, because a server that restarts listens nowhere.
    return nowMs - this.#heldSinceMs < deferralMs ? { ...failed, deferred: true } : { ...failed, overdue: true };
  }
}
