/** Which connections count as ended because their server stopped. */
import { expect, it } from "vitest";
import { ServerStop } from "../../../../src/core/flow/server-stop.ts";

/** What has changed at a look. The others stay, except `isAsked`. */
interface Change {
  readonly atMs: number;
  readonly closes?: number;
  readonly listeners?: readonly number[];
  readonly isServing?: boolean;
  readonly isAsked?: boolean;
}

function after(changes: readonly Change[], first: readonly number[] = [1]): ServerStop {
  let host = { closes: 7, listeners: first, isServing: true };
  const stop = new ServerStop({ nowMs: 0, ...host });
  for (const { atMs, closes = 0, isAsked = false, ...change } of changes) {
    host = { ...host, ...change, closes: host.closes + closes };
    stop.note({ ...host, nowMs: atMs, isServing: () => host.isServing, isAsked: () => isAsked });
  }
  return stop;
}

const gone = { listeners: [], isServing: false };

it.each<[string, Change[], number]>([
  ["is killed", [{ atMs: 500, closes: 5, ...gone }], 5],
  ["is killed and restarted", [{ atMs: 500, closes: 5, listeners: [2], isServing: false }], 5],
  ["loses its workers first", [{ atMs: 500, closes: 5 }, { atMs: 1_000 }, { atMs: 1_500, ...gone }], 5],
  [
    "is seen while it dies",
    [{ atMs: 500, closes: 2, listeners: [] }, { atMs: 600 }, { atMs: 700, closes: 3, ...gone }],
    5,
  ],
  ["dies while data waits for a slow client", [{ atMs: 500, ...gone }, { atMs: 9_000 }, { atMs: 9_500, closes: 1 }], 1],
  [
    "has closed others long before",
    [{ atMs: 500, closes: 2 }, { atMs: 2_500 }, { atMs: 3_000, closes: 3, ...gone }],
    3,
  ],
  [
    "dies after the hook",
    [
      { atMs: 500, closes: 2, isAsked: true },
      { atMs: 1_000, closes: 3, ...gone },
    ],
    3,
  ],
  ["closes idle connections, and keeps its listener", [{ atMs: 500, closes: 5, isServing: false }, { atMs: 5_000 }], 0],
  ["answers each client, and exits", [{ atMs: 500, ...gone }], 0],
  [
    "stops because the hook has asked",
    [
      { atMs: 500, closes: 5, ...gone, isAsked: true },
      { atMs: 5_000, closes: 1 },
    ],
    0,
  ],
  [
    "serves on without its listener",
    [{ atMs: 500, closes: 2, listeners: [] }, { atMs: 1_000 }, { atMs: 1_500, closes: 3, isServing: false }],
    0,
  ],
])("a server that %s (R34)", (_name, changes, count) => expect(after(changes).count).toBe(count));

it("counts the connections of a worker with its own listener, and not the later ones of the others (R34)", () => {
  const changes = [
    { atMs: 500, closes: 2, listeners: [1] },
    { atMs: 1_000, closes: 3, isServing: false },
  ];
  expect(after(changes, [1, 2]).count).toBe(2);
});

it("is undecided only for a moment after the last connection", () => {
  const last = { atMs: 500, closes: 1, isServing: false };
  expect(after([last]).isUndecided).toBe(true);
  expect(after([last, { atMs: 800 }]).isUndecided).toBe(false);
  expect(after([{ ...last, isAsked: true }]).isUndecided).toBe(false);
  expect(after([{ ...last, listeners: [] }]).isUndecided).toBe(false);
  expect(after([{ atMs: 500, closes: 1, listeners: [] }]).isUndecided).toBe(true);
});
