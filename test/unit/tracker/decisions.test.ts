/** The small decisions of a tracker: whether its store continues, where a copy comes from, and which rows it refuses. */
import { getEventListeners } from "node:events";
import { expect, it } from "vitest";
import type { PeerReplica } from "../../../src/core/placement/peers.ts";
import { decodePlaces } from "../../../src/tracker/checkpoint-text.ts";
import { fingerprintOf, judgeStore } from "../../../src/tracker/continuity.ts";
import { candidatesFor, chooseCopySource, isReplayCheaper } from "../../../src/tracker/copy-source.ts";
import {
  decodeMessage,
  decodePosition,
  encodeMessage,
  encodePosition,
  messageKey,
  pageKey,
  positionKey,
  readKey,
  seal,
  sequenceOfKey,
  unseal,
} from "../../../src/tracker/record.ts";
import { pagesOf } from "../../../src/tracker/server/tracker-wait.ts";
import { streamField, streamLimits } from "../../../src/tracker/setup.ts";
import { Tombstones, tombstoneMessages } from "../../../src/tracker/tombstones.ts";
import { Waiters } from "../../../src/tracker/waiters.ts";
import { keyOf } from "../../support/flows.ts";
import { assignmentOf } from "../core/placement/drafts.ts";

const [stored, another] = [Uint8Array.of(1), Uint8Array.of(2)];
const position = { sequence: 5n, fingerprint: fingerprintOf(stored), rebuilding: true };

it.each<[bigint, bigint, bigint, Uint8Array | undefined, string]>([
  [5n, 5n, 5n, stored, "continue"],
  [5n, 5n, 5n, another, "differs"],
  [5n, 1n, 4n, stored, "ends at 4"],
  [5n, 6n, 9n, undefined, "continue"],
  [5n, 7n, 9n, undefined, "have expired"],
  [5n, 1n, 9n, undefined, "has no message 5"],
  [0n, 0n, 0n, undefined, "continue"],
])(
  "a store at %s and a stream from %s to %s with the message %o: %s (E14)",
  (sequence, first, last, message, expected) => {
    expect(JSON.stringify(judgeStore({ ...position, sequence }, { first, last, identity: "" }, message))).toContain(
      expected,
    );
  },
);

it.each<[(Partial<PeerReplica> | "silent" | "none")[], boolean, string]>([
  [[{}, { applied: 9n, complete: false }], false, "0"],
  [[{ applied: 9n, complete: false }, {}], false, "1"],
  [[{}, { applied: 9n, phase: "leaving" }, { applied: 2n }], false, "1"],
  [["none", "silent"], true, "wait"],
  [["silent", { phase: "tailing" }], false, "nobody"],
  [["none", { phase: "joining", flows: 1 }], true, "nobody"],
  [[{ phase: "tailing" }], true, "wait"],
  [[{ phase: "tailing", flows: 1 }], false, "wait"],
])("among %o, former holders: %s, the source of a copy is %s", (replicas, former, expected) => {
  const plain = { phase: "serving", lag: 0, flows: 0, complete: true, applied: 1n } as const;
  const choice = chooseCopySource(
    replicas.map((one, index) => ({
      tracker: { name: String(index), endpoint: "" },
      replica: typeof one === "string" ? one : { ...plain, ...one },
      former,
    })),
  );
  expect(choice.kind === "found" ? choice.tracker.name : choice.kind).toBe(expected);
});

it("a tracker asks at most eight others for a copy, each at its newest endpoint", () => {
  const current = { epoch: 9n, holders: [{ primary: { name: "b", endpoint: "new" } }] };
  const asked = candidatesFor(
    0,
    "a",
    current,
    ["ab", "cd", "ef", "gh", "ij"].map((holders) => assignmentOf(holders)),
  );
  expect([asked.map(({ name }) => name).join(""), asked[0]?.endpoint]).toEqual(["bcdefghi", "new"]);
});

it("only a short stream that has lost no message is replayed", () => {
  expect(
    [
      { first: 1n, last: 5_000n },
      { first: 1n, last: 5_001n },
      { first: 2n, last: 3n },
    ].map(isReplayCheaper),
  ).toEqual([true, false, false]);
});

it.each<[string, () => unknown]>([
  ["a key has only 2 bytes", () => readKey(Buffer.alloc(2))],
  ["of kind 6 with 7 bytes", () => sequenceOfKey(messageKey(0, 1n).subarray(0, -1))],
  ["of kind 5 with 8 bytes", () => sequenceOfKey(pageKey(0, 1n, 0).subarray(0, -4))],
  ["version 2 and 29 bytes", () => decodePosition(Buffer.alloc(29, 2))],
  ["version 3 and 30 bytes", () => decodePosition(Buffer.alloc(30, 3))],
  ["row has only 7 bytes", () => decodeMessage(Buffer.alloc(7))],
  ["3 bytes has a wrong checksum", () => unseal(positionKey(0), Buffer.alloc(3))],
  ["invalid address x", () => decodePlaces(Buffer.from('[{"address":"x"}]'))],
])("a damaged row is refused: %s", (message, read) => {
  expect(read).toThrow(message);
});

it("rows keep a rebuild in progress, and empty values", () => {
  const [checkpoint, empty, key] = [{ id: 1n, sequence: 2n, pages: 3 }, Buffer.of(), positionKey(0)];
  expect(decodePosition(encodePosition(position, checkpoint))).toEqual({ position, checkpoint });
  expect([decodeMessage(encodeMessage(1n, empty)).data, unseal(key, seal(key, empty))]).toEqual([empty, empty]);
});

it("a wait ends at its position, and leaves no listener behind", async () => {
  const [waiters, { signal }] = [new Waiters(), new AbortController()];
  const waits = [waiters.wait(1n, AbortSignal.abort()), waiters.wait(2n, signal), waiters.wait(3n, signal)];
  waiters.reach(2n);
  waiters.cancelAll();
  expect(await Promise.all(waits)).toEqual([false, true, false]);
  expect(getEventListeners(signal, "abort")).toEqual([]);
});

it("a tombstone expires by the last end of its key", () => {
  const tombstones = new Tombstones();
  for (const [index, port] of [1, 2, 1].entries())
    tombstones.put({ key: keyOf(port), owner: "a", closedAt: BigInt(index) });
  tombstones.expire(tombstoneMessages + 2n);
  expect([...tombstones.all()]).toMatchObject([{ key: keyOf(1) }]);
});

it("a page ends when it is full, or when its source has skipped many items", () => {
  expect([...pagesOf([1, undefined, 2, 3, 4, 5], 2)]).toEqual([
    { items: [1], isLast: false },
    { items: [2, 3], isLast: false },
    { items: [4, 5], isLast: true },
  ]);
});

it.each([
  [undefined, true],
  [2 ** 21, false],
])("with maxBytes %s, a stream keeps its limit: %s", (maxBytes, keepsMaxBytes) => {
  expect(streamLimits(streamField.parse(maxBytes && { maxBytes }))).toMatchObject({ keepsMaxBytes });
});
