import { expect, it } from "vitest";
import { Interruptions } from "../../../../src/core/flow/interruptions.ts";

/** Each word is a listing of port 80: its connections, and its listener's inode. Port 22 loses a connection each time. */
it.each([
  ["a server that runs", "9:1 5:1 0:1 0:1", 0],
  ["a stop", "9:1 0", 9],
  ["a restart between two listings", "9:1 0:2", 9],
  ["workers that end before their listener", "9:1 4:1 0:1 0", 9],
  ["a listener that ends before its workers", "9:1 9 0:2", 9],
  ["a reload whose old process finishes its connections", "9:1 9:2 9:2 9:2 9:2 9:2 0:2", 0],
  ["a stop after some clients have left", "9:1 2:1 2:1 2:1 2:1 0", 2],
  ["a stop of one of two listeners", "9:1:2 4:1", 5],
  ["workers that end 1.5 s before their listener", "9:1 0:1 0:1 0:1 0", 9],
  ["workers that end 1.5 s after their listener", "9:1 9 9 9 9 0", 9],
  ["new clients after a reload", "2:1 9:2", 0],
])("counts the interrupted connections of %s (Z22)", (_, listings, expected) => {
  const interruptions = new Interruptions();
  for (const [index, word] of listings.split(" ").entries()) {
    const [open = 0, ...inodes] = word.split(":").map(Number);
    interruptions.note({
      nowMs: 60_000 + index * 500,
      open: new Map([[80, open]]).set(22, 10 - index),
      listeners: new Map([[80, inodes]]).set(22, [7]),
    });
  }
  expect(interruptions.count).toBe(expected);
});

it("the count is undecided only after a connection has ended", () => {
  const interruptions = new Interruptions();
  const undecided = [2, 2, 1].map((open, nowMs) => {
    interruptions.note({ nowMs, open: new Map([[80, open]]), listeners: new Map([[80, [1]]]) });
    return interruptions.isUndecided;
  });
  expect(undecided).toEqual([false, false, true]);
});
