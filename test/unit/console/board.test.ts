/** How the console keeps its pages current, and how often it asks the leader. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { Board } from "../../../services/cli/console/cluster/board.ts";
import { Poll } from "../../../services/cli/console/cluster/poll.ts";
import { emptySnapshot, type Patch, patched } from "../../../services/cli/console/model/tables.ts";
import { type Clock, systemClock } from "../../../src/runtime/clock.ts";
import { instance } from "./rows.ts";

const clock: Clock = { ...systemClock, sleep: (ms) => new Promise((resolve) => setTimeout(resolve, ms)) };

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] }));
afterEach(() => void vi.useRealTimers());

describe("the board", () => {
  it("sends a page everything once, and then only what has changed", () => {
    using board = new Board(clock);
    const list = (...rows: ReturnType<typeof instance>[]) => new Map(rows.map((row) => [row.name, row]));
    board.replace("instances", list(instance("a"), instance("b"), instance("c")));
    vi.runAllTimers();
    const patches: Patch[] = [];
    using _page = board.follow((text) => patches.push(JSON.parse(text) as Patch));
    const later = list(instance("a"), instance("b", { connected: false }));
    for (let read = 0; read < 2; read++) {
      board.replace("instances", later);
      vi.runAllTimers();
    }
    expect(patches.map(({ rows }) => rows.instances?.map(([key]) => key))).toEqual([
      ["a", "b", "c"],
      ["c", "b"],
    ]);
    expect(patches.reduce(patched, emptySnapshot).tables.instances).toEqual(later);
  });
});

describe("a poll", () => {
  /** The number of reads in ten seconds. */
  async function reads(read: () => Promise<number>, isHurried = false): Promise<number> {
    const counted = vi.fn(read);
    const poll = new Poll({ pauseMs: 1_000, rowMs: 10, read: counted }, clock);
    const end = new AbortController();
    const running = poll.run(end.signal);
    await nextTurn();
    for (let step = 0; step < 99; step++) {
      if (isHurried) poll.hurry();
      await vi.advanceTimersByTimeAsync(100);
    }
    end.abort();
    await vi.runAllTimersAsync();
    await running;
    return counted.mock.calls.length;
  }

  it("reads a long list less often than a short one", async () => {
    expect([await reads(async () => 3), await reads(async () => 500)]).toEqual([10, 2]);
  });

  it("reads sooner when it is hurried, but a long list still with pauses", async () => {
    expect(await reads(async () => 500, true)).toBe(20);
  });

  it("goes on after failures", async () => {
    expect(await reads(() => Promise.reject(new Error("no leader")))).toBe(10);
  });
});
