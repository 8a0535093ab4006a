/** The phases of a shard's copy, and the choice of the tracker from which it is copied (SPEC H1 to H6). */

import { describe, expect, test } from "vitest";
import type { TrackerMember } from "../../../../src/core/placement/assignment.ts";
import { assignShards } from "../../../../src/core/placement/next-assignment.ts";
import type { PeerReplica } from "../../../../src/core/placement/peers.ts";
import {
  caughtUpLagMax,
  isCaughtUp,
  nextPhase,
  type ReplicaEvent,
  type ReplicaPhase,
  replicaPhases,
} from "../../../../src/core/placement/replica-phase.ts";
import {
  type Asked,
  candidatesFor,
  chooseCopySource,
  isReplayCheaper,
  replayMessagesMax,
} from "../../../../src/tracker/copy-source.ts";

const events: readonly ReplicaEvent[] = ["named", "unnamed", "filled", "caught-up", "relieved", "emptied"];
const phaseAfter = (...happened: ReplicaEvent[]): ReplicaPhase => happened.reduce(nextPhase, "joining" as ReplicaPhase);

describe("the phase of a copy", () => {
  test("goes from joining through tailing, serving and leaving to gone", () => {
    expect(phaseAfter("filled")).toBe("tailing");
    expect(phaseAfter("filled", "caught-up")).toBe("serving");
    expect(phaseAfter("filled", "caught-up", "unnamed")).toBe("leaving");
    expect(phaseAfter("filled", "caught-up", "unnamed", "relieved")).toBe("gone");
  });

  test("becomes gone only if others have taken over or the copy has no complete data (H1)", () => {
    const ways = replicaPhases.flatMap((phase) =>
      events
        .filter((event) => phase !== "gone" && nextPhase(phase, event) === "gone")
        .map((event) => `${phase} ${event}`),
    );
    expect(ways.sort()).toEqual(["joining unnamed", "leaving emptied", "leaving relieved"]);
  });

  test("never changes from gone, because a deletion is always completed", () => {
    expect(events.map((event) => nextPhase("gone", event))).toEqual(events.map(() => "gone"));
  });

  test("becomes serving only by catching up (H2)", () => {
    for (const phase of replicaPhases)
      for (const event of events)
        if (phase !== "serving" && nextPhase(phase, event) === "serving")
          expect([phase, event]).toEqual(["tailing", "caught-up"]);
  });

  test("returns to tailing if the shard is assigned again before others have taken over", () => {
    expect(phaseAfter("filled", "caught-up", "unnamed", "named")).toBe("tailing");
  });

  test("counts as caught up if few messages are left to apply, and none are missing that the source had", () => {
    const copy = { lag: 0, complete: true, taken: false };
    expect(isCaughtUp(copy)).toBe(true);
    expect(isCaughtUp({ ...copy, lag: caughtUpLagMax + 1 })).toBe(false);
    expect(isCaughtUp({ ...copy, lag: undefined })).toBe(false);
    expect(isCaughtUp({ ...copy, complete: false })).toBe(false);
    expect(isCaughtUp({ ...copy, complete: false, taken: true })).toBe(true);
  });
});

describe("choosing the tracker from which a shard is copied", () => {
  const [t1, t2, t3] = ["t1", "t2", "t3"].map((name) => ({ name, endpoint: `${name}:1` })) as [
    TrackerMember,
    TrackerMember,
    TrackerMember,
  ];
  const copy: PeerReplica = { phase: "serving", lag: 0, flows: 1, complete: true, applied: 10n };
  const asked = (tracker: TrackerMember, replica: Asked["replica"], former = true): Asked => ({
    tracker,
    replica,
    former,
  });

  test("considers the current holders, then those of earlier epochs, without duplicates and without the tracker itself", () => {
    const of = (epoch: bigint, trackers: TrackerMember[]) => assignShards(epoch, 1, trackers);
    const names = candidatesFor(0, "t1", of(3n, [t1, t2]), [of(2n, [t2, t3]), of(1n, [t1, t3])]).map(
      ({ name }) => name,
    );
    expect(names[0]).toBe("t2");
    expect(names.sort()).toEqual(["t2", "t3"]);
  });

  test("prefers complete copies, then the most advanced one", () => {
    const ahead = { ...copy, applied: 20n };
    expect(chooseCopySource([asked(t1, copy), asked(t2, ahead)])).toEqual({ kind: "found", tracker: t2 });
    expect(chooseCopySource([asked(t1, copy), asked(t2, { ...ahead, complete: false })])).toEqual({
      kind: "found",
      tracker: t1,
    });
    expect(chooseCopySource([asked(t1, { ...copy, phase: "leaving" })])).toEqual({ kind: "found", tracker: t1 });
  });

  test("waits while a tracker that should have a copy does not answer or has not caught up", () => {
    expect(chooseCopySource([asked(t1, "silent")])).toEqual({ kind: "wait" });
    expect(chooseCopySource([asked(t1, { ...copy, phase: "tailing" }, false)])).toEqual({ kind: "wait" });
  });

  test("finds none if no tracker has ever had a copy, or none has it any more", () => {
    expect(chooseCopySource([])).toEqual({ kind: "nobody" });
    expect(chooseCopySource([asked(t1, "silent", false), asked(t2, "none")])).toEqual({ kind: "nobody" });
    expect(chooseCopySource([asked(t1, { ...copy, phase: "tailing", flows: 0 }, false)])).toEqual({ kind: "nobody" });
  });

  test("is unnecessary if the stream still has all messages of the shard, and only a few", () => {
    expect(isReplayCheaper({ first: 1n, last: replayMessagesMax })).toBe(true);
    expect(isReplayCheaper({ first: 1n, last: replayMessagesMax + 1n })).toBe(false);
    expect(isReplayCheaper({ first: 2n, last: 3n })).toBe(false);
  });
});
