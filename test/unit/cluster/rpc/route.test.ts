import { describe, expect, it } from "vitest";
import { leaderlessMsMax, Route } from "../../../../src/cluster/rpc/client/route.ts";

const dead = { kind: "unreachable", cause: "refused" } as const;
const follower = { kind: "not-leader", cause: "nobody leads" } as const;
const followerOf = (leader: string) => ({ ...follower, leader }) as const;

describe("the route to the leading coordinator", () => {
  it("skips unreachable coordinators in the order given", () => {
    const route = new Route(["a", "b", "c"]);
    expect(route.first()).toBe("a");
    expect(route.after("a", dead, 0)).toEqual({ kind: "try", endpoint: "b", waitMs: 0 });
    expect(route.after("b", dead, 0)).toEqual({ kind: "try", endpoint: "c", waitMs: 0 });
  });

  it("ends after one round in which no coordinator answers, with the cause for each of them", () => {
    const route = new Route(["a", "b"]);
    route.after(route.first(), dead, 0);
    expect(route.after("b", { kind: "unreachable", cause: "silent" }, 0)).toEqual({
      kind: "give-up",
      reasons: ["a: refused", "b: silent"],
    });
  });

  it("leads to the coordinator that a follower names, even if that one is not configured", () => {
    const route = new Route(["a", "b"]);
    route.first();
    expect(route.after("a", followerOf("x"), 0)).toEqual({ kind: "try", endpoint: "x", waitMs: 0 });
  });

  it("has no coordinator twice in a round, even if two name each other as the leader", () => {
    const route = new Route(["a", "b"]);
    route.first();
    expect(route.after("a", followerOf("b"), 0)).toEqual({ kind: "try", endpoint: "b", waitMs: 0 });
    expect(route.after("b", followerOf("a"), 0)).toMatchObject({ kind: "try", endpoint: "a", waitMs: 250 });
  });

  it("continues for as long as an election may take, and no longer", () => {
    const route = new Route(["a", "b"]);
    route.first();
    route.after("a", dead, 0);
    expect(route.after("b", follower, 1_000)).toMatchObject({ kind: "try", endpoint: "a", waitMs: 250 });
    route.after("a", dead, 1_250);
    expect(route.after("b", follower, leaderlessMsMax)).toEqual({
      kind: "give-up",
      reasons: ["a: refused", "b: nobody leads"],
    });
  });
});
