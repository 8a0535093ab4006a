import { describe, expect, it } from "vitest";
import { type Recheck, RecheckQueue } from "../../../../src/core/flow/rechecks.ts";
import { keyOf } from "../../../support/flows.ts";
import { entryIn, key } from "./kernel-records.ts";

const portsDue = (queue: RecheckQueue, nowMs: number, countMax = 9): number[] =>
  queue.due(nowMs, countMax).map((each) => each.key.peerPort);

describe("the queue of rechecks", () => {
  it.each([
    ["repeats the recheck of an event at growing intervals", 100, [100, 350, 600, 1_100, 2_100, 4_100, 8_100]],
    ["does not repeat the recheck of a scan", undefined, [100]],
  ])("%s", (_, eventMs, times) => {
    const queue = new RecheckQueue();
    queue.add({ key, eventMs }, 100);
    for (const ms of times) {
      expect([queue.dueMs, portsDue(queue, ms - 1), portsDue(queue, ms)]).toEqual([ms, [], [7]]);
      queue.reschedule(queue.get(key) as Recheck, ms);
    }
    expect([queue.size, queue.dueMs]).toEqual([0, Infinity]);
  });

  it("returns first attempts before repeated ones, up to a limit, and no settled flow", () => {
    const queue = new RecheckQueue();
    for (const port of [1, 2, 3, 4]) queue.add({ key: keyOf(port), eventMs: 0 }, 0);
    queue.reschedule(queue.get(keyOf(1)) as Recheck, 0);
    for (const port of [3, 9]) queue.settle(keyOf(port));
    expect([queue.size, portsDue(queue, 250), portsDue(queue, 250, 1)]).toEqual([3, [2, 4, 1], [2]]);
  });

  it("lets only an event replace a recheck, and remembers a hidden handshake", () => {
    const queue = new RecheckQueue();
    queue.add({ key, eventMs: 0, ending: entryIn("CLOSE"), hiddenAtMs: 5, followsRemoval: true }, 0);
    const first = queue.get(key) as Recheck;
    queue.add({ key, eventMs: undefined }, 1);
    expect(queue.isCurrent(first)).toBe(true);
    queue.add({ key, eventMs: 2 }, 2);
    expect(queue.isCurrent(first)).toBe(false);
    expect(queue.due(2, 9)).toMatchObject([{ eventMs: 2, ending: undefined, hiddenAtMs: 5, followsRemoval: true }]);
  });

  it("holds at most 200,000 flows", () => {
    const queue = new RecheckQueue();
    for (let index = 0; index <= 200_000; index++)
      queue.add({ key: { ...key, port: index >> 16, peerPort: index & 0xffff }, eventMs: 0 }, 0);
    expect(queue.size).toBe(200_000);
  });
});
