/** How the console keeps its pages current, and how often it asks the leader. */
import { describe, expect, it, vi } from "vitest";
import { Board } from "../../../services/console/board.ts";
import { Poll } from "../../../services/console/cluster/poll.ts";
import { emptySnapshot, type Patch, patched } from "../../../services/console/model/tables.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { instance } from "./rows.ts";

describe("the board", () => {
  it("sends a page everything once, and then only what has changed", async () => {
    using clock = new SimulatedClock();
    using board = new Board(clock);
    const list = (...rows: ReturnType<typeof instance>[]) => new Map(rows.map((row) => [row.name, row]));
    board.replace("instances", list(instance("a"), instance("b"), instance("c")));
    await clock.advance(1_000);
    const patches: Patch[] = [];
    using _page = board.follow((text) => patches.push(JSON.parse(text) as Patch));
    const later = list(instance("a"), instance("b", { connected: false }));
    for (let read = 0; read < 2; read++) {
      board.replace("instances", later);
      await clock.advance(1_000);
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
    using clock = new SimulatedClock();
    const counted = vi.fn(read);
    const poll = new Poll({ pace: () => ({ pauseMs: 1_000, rowMs: 10 }), read: counted }, clock);
    const end = new AbortController();
    const running = poll.run(end.signal);
    await clock.advance(0);
    for (let step = 0; step < 99; step++) {
      if (isHurried) poll.hurry();
      await clock.advance(100);
    }
    end.abort();
    await clock.finish("the end of the poll", running);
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
