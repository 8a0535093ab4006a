/** Members that are alive and of no use: when they count as failed, and when they get copies again. */
import { expect, it } from "vitest";
import { type Candidate, unknownProgress } from "../../../../src/core/placement/candidate.ts";
import { defaultPolicy } from "../../../../src/core/placement/policy.ts";
import { foldProgress, noProgress, withFailure } from "../../../../src/core/placement/progress.ts";
import { candidate } from "../../../support/placement.ts";
import { assignmentOf } from "./drafts.ts";

type Report = Partial<Candidate>;

/** Watches b. The only shard has its other copy at a. */
class Watch {
  #history = noProgress;

  /** Returns the state of b after this many seconds with these reports. */
  after(seconds: number, b: (second: number) => Report, a: Report = { caughtUp: [0] }, holders = "ab"): string {
    let last = candidate("b");
    for (let second = 0; second < seconds; second++) {
      last = candidate("b", b(second));
      this.#fold([candidate("a", a), last], holders, 1_000);
    }
    const { fault, isOnTrial } = withFailure(this.#history, last, defaultPolicy);
    return fault?.kind ?? (isOnTrial ? "on trial" : "fine");
  }

  without(seconds: number): string {
    return this.after(seconds, silent, undefined, "a");
  }

  pause(ms: number): void {
    this.#fold([candidate("a", { caughtUp: [0] }), candidate("b")], "ab", ms);
  }

  #fold(candidates: Candidate[], holders: string, afterMs: number): void {
    const atMs = this.#history.atMs + afterMs;
    this.#history = foldProgress(this.#history, candidates, assignmentOf(holders), atMs, defaultPolicy);
  }
}

const silent = (): Report => ({});
const at = (mark: string): Report => ({ caughtUp: [], progress: new Map([[0, mark]]) });
const blocked = { caughtUp: [0], obstacle: "no path" };

it.each<[string, number, (second: number) => Report, Report | undefined, string]>([
  ["does not answer", 21, silent, undefined, "copy-stalled"],
  ["has not answered for a shorter time", 20, silent, undefined, "fine"],
  ["always reports the same", 21, () => at("joining 0"), undefined, "copy-stalled"],
  ["reports the same now and then", 21, (second) => (second % 2 ? {} : at("joining 0")), undefined, "copy-stalled"],
  ["makes slow progress", 900, (second) => at(String(Math.floor(second / 15))), undefined, "fine"],
  ["can't report its transfer", 600, () => at(unknownProgress), undefined, "fine"],
  ["can't report its transfer, and takes too long", 601, () => at(unknownProgress), undefined, "copy-stalled"],
  ["lags like the other copy", 900, () => at("serving 7"), { caughtUp: [] }, "fine"],
  ["is hidden by the coordinator's own fault", 900, () => ({ isHidden: true }), undefined, "fine"],
  ["is suspect", 60, () => ({ state: "suspect" }), undefined, "fine"],
  ["has an obstacle", 21, () => blocked, undefined, "member-unreachable"],
  ["has an obstacle like all others", 60, () => blocked, blocked, "fine"],
])("judges a member that %s (P18, P19)", (_what, seconds, b, a, state) => {
  expect(new Watch().after(seconds, b, a)).toBe(state);
});

it("a member that has failed waits twice as long each time, until a copy catches up there (P18)", () => {
  const watch = new Watch();
  for (const backOffSeconds of [60, 120, 240, 480, 480]) {
    expect(watch.after(25, silent)).toBe("copy-stalled");
    expect([watch.without(backOffSeconds - 1), watch.without(1)]).toEqual(["copy-stalled", "on trial"]);
  }
  expect(watch.after(1, () => ({ caughtUp: [0] }))).toBe("fine");
});

it("a member whose stalled copy catches up gets copies again at once", () => {
  const watch = new Watch();
  expect([watch.after(30, silent), watch.after(1, () => ({ caughtUp: [0] }))]).toEqual(["copy-stalled", "fine"]);
});

it("a pause of the coordinator is no failure of a member", () => {
  const watch = new Watch();
  watch.after(2, silent);
  watch.pause(60_000);
  expect(watch.after(1, silent)).toBe("fine");
});
