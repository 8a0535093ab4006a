import { describe, expect, test } from "vitest";
import { foldLoads, levelOf, noLoads } from "../../../../src/core/placement/load-history.ts";
import { type CopyMove, moveText } from "../../../../src/core/placement/move.ts";
import { nextAssignment, pinsOf } from "../../../../src/core/placement/next-assignment.ts";
import { defaultPolicy } from "../../../../src/core/placement/policy.ts";
import { Ring } from "../../../../src/core/placement/ring.ts";
import { sharesOf } from "../../../../src/core/placement/share.ts";
import { candidate, candidates, Epochs, handoffs } from "../../../support/placement.ts";

function settled(count: number, rest: Parameters<typeof candidates>[1] = {}): Epochs {
  const epochs = new Epochs();
  epochs.settle(candidates(count, rest));
  return epochs;
}

function kinds(moves: readonly CopyMove[]): string[] {
  return [...new Set(moves.map(({ reason }) => reason.kind))].toSorted();
}

/** Returns the moves of the next decision. */
function movesOf(epochs: Epochs, members: ReturnType<typeof candidates>, afterMs = 60_000): readonly CopyMove[] {
  const placement = epochs.step(members, afterMs);
  return placement.kind === "unchanged" ? [] : placement.moves;
}

describe("a member that is gone", () => {
  test("is replaced: its standbys are promoted at once, and its copies are made at a limited rate (P7, P10)", () => {
    const epochs = settled(3);
    const primaries = epochs.primaries("m1");
    const copies = epochs.copies("m1");
    const rest = candidates(3).slice(1);
    const moves = movesOf(epochs, rest, 1_000);
    expect(moves.filter(({ reason }) => reason.kind === "promoted")).toHaveLength(primaries);
    expect(handoffs(moves)).toHaveLength(defaultPolicy.handoffsMax);
    expect(epochs.copies("m1")).toBe(0);
    expect(handoffs(moves).length + handoffs(epochs.settle(rest)).length).toBe(copies);
  });

  test("keeps its shards while it is only suspect, but gets no more (P11)", () => {
    const epochs = settled(3);
    const [first, ...rest] = candidates(3);
    expect(movesOf(epochs, [candidate("m1", { ...first, state: "suspect" }), ...rest])).toEqual([]);
    const withSuspect = [...candidates(3), candidate("m4", { state: "suspect" })];
    epochs.settle(withSuspect);
    expect(epochs.copies("m4")).toBe(0);
  });

  test("is replaced by a member that has caught up, not by a standby that has not (P10)", () => {
    const epochs = settled(3);
    const holders = epochs.current?.holders[0];
    const [primary, standby] = [holders?.primary.name ?? "", holders?.standby?.name ?? ""];
    const third = ["m1", "m2", "m3"].find((name) => name !== primary && name !== standby) ?? "";
    const alive = [candidate(standby, { caughtUp: [] }), candidate(third, { caughtUp: [0] })];
    const moves = movesOf(epochs, alive).filter(({ shard }) => shard === 0);
    expect(moves[0]).toEqual({
      shard: 0,
      role: "primary",
      from: primary,
      to: third,
      reason: { kind: "member-left", member: primary },
    });
    expect(epochs.current?.holders[0]?.standby?.name).toBe(standby);
  });

  test("changes nothing if no member is left, and leaves all shards to the last one (P9)", () => {
    const epochs = settled(2);
    expect(epochs.step([], 60_000)).toEqual({ kind: "unchanged" });
    epochs.step(candidates(1), 1_000);
    expect(
      epochs.current?.holders.every(({ primary, standby }) => primary.name === "m1" && standby === undefined),
    ).toBe(true);
    const others = [candidate("m9")];
    epochs.step(others, 1_000);
    expect(epochs.copies("m9")).toBe(32);
  });
});

describe("a member that joins", () => {
  test("gets standbys at a limited rate, then primaries by swapping roles (P5, P7)", () => {
    const epochs = settled(3);
    const members = candidates(4);
    const first = movesOf(epochs, members);
    expect(first.filter(({ role }) => role === "standby").every(({ to }) => to === "m4")).toBe(true);
    expect(handoffs(first)).toHaveLength(defaultPolicy.handoffsMax);
    expect(movesOf(epochs, members, defaultPolicy.moveIntervalMs)).toEqual([]);
    const moves = epochs.settle(members);
    expect(kinds(moves)).toContain("filling");
    expect(epochs.copies("m4")).toBeGreaterThanOrEqual(12);
    expect(epochs.primaries("m4")).toBeGreaterThanOrEqual(6);
  });

  test("gets the missing copies of a single member, and its share of the primaries", () => {
    const epochs = settled(1);
    expect(kinds(epochs.settle(candidates(2)))).toEqual(["primaries-uneven", "standby-missing"]);
    expect([epochs.copies("m1"), epochs.copies("m2")]).toEqual([32, 32]);
    expect(epochs.primaries("m2")).toBeGreaterThanOrEqual(12);
  });

  test("is found at its new endpoint if it returns with another one", () => {
    const epochs = settled(2);
    const [first, second] = candidates(2);
    const moves = movesOf(epochs, [candidate("m1", { ...first, endpoint: "elsewhere:1" }), second ?? candidate("m2")]);
    expect(kinds(moves)).toEqual(["endpoint-changed"]);
    expect(epochs.current?.holders[0]?.primary.endpoint === "elsewhere:1").toBe(
      epochs.current?.holders[0]?.primary.name === "m1",
    );
  });
});

describe("an overloaded member", () => {
  test("hands over shards within three minutes, but only after its load has lasted (P6)", () => {
    const epochs = settled(4);
    const members = candidates(4).map((member) => (member.name === "m2" ? { ...member, load: 0.9 } : member));
    const before = epochs.copies("m2");
    expect(movesOf(epochs, members, 5_000)).toEqual([]);
    let waitedMs = 5_000;
    while (epochs.copies("m2") === before && waitedMs < 600_000) {
      epochs.step(members, 5_000);
      waitedMs += 5_000;
    }
    expect(waitedMs).toBeLessThanOrEqual(180_000);
    expect(kinds(epochs.moves.slice(-1))).toEqual(["over-loaded"]);
  });

  test("gets no shards back until it has not been overloaded for ten minutes (P6)", () => {
    const epochs = settled(4);
    const busy = candidates(4).map((member) => (member.name === "m2" ? { ...member, load: 0.9 } : member));
    epochs.settle(busy);
    const low = epochs.copies("m2");
    const least = sharesOf(candidates(4), 32, defaultPolicy.slack).copies.get("m2")?.least ?? 0;
    expect(low).toBeLessThan(least);
    for (let step = 0; step < 9; step++) expect(movesOf(epochs, candidates(4))).toEqual([]);
    epochs.settle(candidates(4));
    expect(epochs.copies("m2")).toBeGreaterThanOrEqual(least);
  });

  test("is not filled up again while it is a little busier than the others (P6)", () => {
    const loaded = (...loads: number[]) => candidates(4).map((member, at) => ({ ...member, load: loads[at] ?? 0 }));
    const epochs = settled(4);
    epochs.settle(loaded(0.3, 0.9, 0.3, 0.2));
    const low = epochs.copies("m2");
    for (let minute = 0; minute < 60; minute++) epochs.step(loaded(0.3, 0.3, 0.3, 0.2), 60_000);
    expect(epochs.copies("m2")).toBe(low);
    epochs.settle(loaded(0.3, 0.2, 0.3, 0.2));
    expect(epochs.copies("m2")).toBeGreaterThan(low);
  });

  test("hands over only the role of primary in a cluster of two, where both members hold all shards", () => {
    const epochs = settled(2);
    const busy = candidates(2).map((member) => (member.name === "m2" ? { ...member, load: 0.9 } : member));
    const before = epochs.primaries("m2");
    const moves = epochs.settle(busy);
    expect(kinds(moves)).toEqual(["over-loaded"]);
    expect(handoffs(moves)).toEqual([]);
    expect(epochs.primaries("m2")).toBeLessThan(before);
  });

  test("has at least twice the load of the others and 1.5 levels more, whatever their mean", () => {
    const isOverloaded = (loads: readonly number[]): boolean => {
      const members = loads.map((load, index) => candidate(`m${index}`, { load }));
      return foldLoads(noLoads, members, 1_000).members.get("m0")?.overloadedSinceMs !== undefined;
    };
    expect(isOverloaded([0.6, 0.2, 0.2])).toBe(true);
    expect(isOverloaded([1, 0.45, 0.45])).toBe(true);
    expect(isOverloaded([0.51, 0.34, 0.34])).toBe(false);
    expect(isOverloaded([0.96, 0.64, 0.64])).toBe(false);
    expect(isOverloaded([0.15, 0.05, 0.05])).toBe(false);
    expect(isOverloaded([1])).toBe(false);
    expect([Number.NaN, -1, 0, 0.124, 0.125, 1, 7].map(levelOf)).toEqual([0.5, 0.5, 0.5, 0.5, 1.5, 7.5, 7.5]);
  });
});

describe("an instance that its application overloads (P15)", () => {
  const busy = (name: string) => candidate(name, { load: 1, isApplicationLoad: true });

  test("gives up all primaries in one epoch, although another member is suspect", () => {
    const epochs = settled(4);
    const members = [busy("m1"), candidate("m2"), candidate("m3"), candidate("m4", { state: "suspect" })];
    expect(movesOf(epochs, members, 20_000)).toEqual([]);
    expect(handoffs(movesOf(epochs, members, 20_000))).toEqual([]);
    const kept = epochs.current?.holders.filter(({ primary }) => primary.name === "m1") ?? [];
    expect(kept.filter(({ standby }) => standby?.name !== "m4")).toEqual([]);
  });

  test("keeps a pinned primary, and the second copies that nobody else can hold", () => {
    const epochs = new Epochs({ pins: new Map([[3, "m1"]]) });
    epochs.settle(candidates(2));
    epochs.settle([busy("m1"), candidate("m2")]);
    expect([epochs.primaries("m1"), epochs.copies("m1")]).toEqual([1, 32]);
  });

  test("is noticed although the reserve on its host has the same load", () => {
    const epochs = settled(2);
    epochs.settle([{ ...busy("m1"), load: 0.8 }, candidate("m2"), candidate("r", { load: 0.8, hosting: "reserve" })]);
    expect(epochs.primaries("m2")).toBe(32);
  });

  test("keeps everything if all others are as busy", () => {
    expect(settled(3).settle(["m1", "m2", "m3"].map(busy))).toEqual([]);
  });
});

test("a reserve replaces a missing instance, and otherwise has only pinned shards (P16)", () => {
  const epochs = new Epochs({ pins: new Map([[3, "r"]]) });
  const copiesWith = (instances: number): number => {
    epochs.settle([candidate("r", { hosting: "reserve" }), ...candidates(instances)]);
    return epochs.copies("r");
  };
  expect([0, 1, 2, 1, 3].map(copiesWith)).toEqual([32, 32, 1, 32, 1]);
});

describe("a draining member", () => {
  test("hands over all of its copies, and every shard still has two", () => {
    const epochs = settled(3);
    const members = candidates(3).map((it) => (it.name === "m3" ? { ...it, hosting: "draining" as const } : it));
    const moves = epochs.settle(members);
    expect(kinds(moves)).toEqual(["member-draining", "promoted"]);
    expect(epochs.copies("m3")).toBe(0);
    expect(epochs.current?.holders.every(({ standby }) => standby !== undefined)).toBe(true);
  });

  test("gives up second copies that no member accepts, once the first one has caught up and stays (P13)", () => {
    const epochs = settled(2);
    const leaving = candidate("m2", { hosting: "draining" });
    const behind = [candidate("m1", { caughtUp: [] }), leaving];
    epochs.settle(behind);
    expect(epochs.copies("m2")).toBe(32);
    epochs.settle([candidate("m1"), leaving, candidate("m3", { state: "suspect" })]);
    expect(epochs.copies("m2")).toBe(32);
    epochs.settle([candidate("m1"), leaving]);
    expect([epochs.copies("m1"), epochs.copies("m2")]).toEqual([32, 0]);
  });

  test("gives up its copies even if all others are closed, and these get none (P13)", () => {
    const epochs = settled(3);
    const closed = ["m1", "m2"].map((name) => candidate(name, { hosting: "closed" }));
    const before = ["m1", "m2"].map((name) => epochs.copies(name));
    epochs.settle([...closed, candidate("m3", { hosting: "draining" })]);
    expect(epochs.copies("m3")).toBe(0);
    expect(["m1", "m2"].map((name) => epochs.copies(name))).toEqual(before);
  });

  test("keeps its copies if there is no other member", () => {
    const epochs = settled(1);
    expect(epochs.settle([candidate("m1", { hosting: "draining" })])).toEqual([]);
  });
});

describe("a cluster of different members", () => {
  test("has shares by processors, memory and other work, with at most one copy of each shard per member", () => {
    const gibibyte = 1024 ** 3;
    const members = [
      candidate("a-large", { cpus: 16, memoryBytes: 64 * gibibyte }),
      candidate("b-small-memory", { cpus: 16, memoryBytes: 4 * gibibyte }),
      candidate("c-shared", { cpus: 4, memoryBytes: 64 * gibibyte, besideAgent: true }),
    ];
    const fair = (count: number): number[] =>
      [...sharesOf(members, count, 0.25).copies].toSorted().map(([, share]) => share.fair);
    expect(fair(30)).toEqual([30, 15, 15]);
    const first = new Epochs();
    first.settle(members);
    expect(first.copies("a-large")).toBeGreaterThanOrEqual(24);
  });

  test("has the copies of a shard in different zones if the shares allow it (P1)", () => {
    const zones = ["north", "north", "south", "south"];
    const members = candidates(4).map((member, index) => ({ ...member, zone: zones[index] ?? "" }));
    const epochs = settled(4);
    expect(kinds(epochs.settle(members))).toContain("zone-shared");
    const zoneOf = (name = ""): string | undefined => members.find((member) => member.name === name)?.zone;
    const shared = (epochs.current?.holders ?? []).filter(
      ({ primary, standby }) => zoneOf(primary.name) === zoneOf(standby?.name),
    );
    expect(shared).toEqual([]);
  });

  test("keeps the order of the existing members for each shard when one joins, whatever their number", () => {
    const names = Array.from({ length: 60 }, (_, index) => `m${index}`);
    for (const count of [6, 7, 13, 14, 28, 49, 56]) {
      const before = new Ring(names.slice(0, count));
      const after = new Ring(names.slice(0, count + 1));
      for (let shard = 0; shard < 8; shard++) {
        const kept = [...after.ranks(shard).keys()].filter((name) => name !== names[count]);
        expect(kept).toEqual([...before.ranks(shard).keys()]);
      }
    }
  });

  test("may use every member name that gossip allows", () => {
    const names = ["__proto__", "constructor", "10", "9", "toString"];
    expect([...new Ring(names).ranks(0).keys()].toSorted()).toEqual(names.toSorted());
  });
});

describe("a pin", () => {
  test("is part of the epochs, and lasts until its member is gone (P8)", () => {
    const epochs = new Epochs({ pins: new Map([[5, "m2"]]) });
    epochs.settle(candidates(3));
    expect(pinsOf(epochs.current)).toEqual(new Map([[5, "m2"]]));
    const rest = candidates(3).filter(({ name }) => name !== "m2");
    epochs.settle(rest);
    expect(pinsOf(epochs.current)).toEqual(new Map());
    expect(kinds(epochs.settle(candidates(3)))).toContain("pinned");
    expect(epochs.current?.holders[5]?.primary.name).toBe("m2");
  });
});

describe("an assignment", () => {
  test("is not computed for another number of shards or for duplicate names", () => {
    const epochs = settled(2);
    const { previous, ...rest } = epochs.situation(candidates(2));
    expect(() => nextAssignment({ ...rest, previous, shards: 64 })).toThrow("32 shards, but this cluster has 64");
    expect(() => nextAssignment({ ...rest, previous, candidates: [candidate("m1"), candidate("m1")] })).toThrow(
      "two members have the same name",
    );
  });

  test("has a description of each move", () => {
    const texts = [
      { shard: 3, role: "standby", from: "m1", to: "m2", reason: { kind: "over-loaded", level: 6.5, mean: 2 } },
      { shard: 4, role: "primary", from: "m1", to: "m3", reason: { kind: "promoted", insteadOf: "m1" } },
      { shard: 5, role: "standby", from: "m1", reason: { kind: "member-left", member: "m1" } },
    ] satisfies CopyMove[];
    expect(texts.map(moveText)).toEqual([
      "shard 3: standby m1 → m2: m1 is overloaded (86%, others 21%)",
      "shard 4: primary m1 → m3: promoted in place of m1",
      "shard 5: standby m1 → none: m1 is gone",
    ]);
  });
});
