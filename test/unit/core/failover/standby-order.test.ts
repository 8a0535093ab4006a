import { expect, it } from "vitest";
import type { Guarded } from "../../../../src/core/failover/guarded.ts";
import { StandbyOrder } from "../../../../src/core/failover/standby-order.ts";
import type { HostPorts } from "../../../../src/core/serving/judge.ts";
import { ip } from "../../cluster/rpc/remap-samples.ts";
import { hostWith, worldOf } from "../serving/hosts.ts";

const guarded: Guarded = {
  address: ip("10.0.1.100"),
  holder: { instance: "a", private: ip("10.0.1.11"), generation: 1n },
  standbys: [
    { instance: "b", private: ip("10.0.1.12") },
    { instance: "c", private: ip("10.0.1.13") },
  ],
  checks: [],
  hasGateways: false,
  isOnHost: true,
};
const web = hostWith(["tcp/80 0.0.0.0"]);
const empty = hostWith([]);

function first(hosts: Record<string, HostPorts>, order = new StandbyOrder(), nowMs = 0, checks: string[] = []) {
  return order.rank([{ ...guarded, checks }], worldOf({ a: web, c: web, ...hosts }), nowMs)[0]?.standbys[0]?.instance;
}

it.each([
  ["serves the port", web, "b"],
  ["has no server", empty, "c"],
  ["listens at its own address", hostWith(["tcp/80 10.0.1.12"]), "c"],
  ["binds the port late, and the second one listens already", hostWith([], ["tcp/80"]), "c"],
])("the first standby %s (R28)", (_, b, expected) => {
  expect(first({ b })).toBe(expected);
});

it("takes a standby that reports no listeners before one that lacks the port, but after one that serves it", () => {
  expect([first({ b: empty, c: {} }), first({ b: {} })]).toEqual(["c", "c"]);
});

it("keeps the operator's order if no standby serves the port, or if a check decides about it", () => {
  expect(first({ b: empty, c: empty })).toBe("b");
  expect(first({ b: empty }, new StandbyOrder(), 0, ["http:80/"])).toBe("b");
});

it("remembers for ten minutes a port whose server has ended at the holder (R28)", () => {
  const order = new StandbyOrder();
  first({ b: empty }, order);
  expect([599_000, 600_000].map((nowMs) => first({ a: empty, b: empty }, order, nowMs))).toEqual(["c", "b"]);
});

it("takes a standby whose check is deferred after one that passes, even if that lacks another port (R29)", () => {
  const [a, b] = [hostWith(["tcp/25 0.0.0.0"]), hostWith(["tcp/25 0.0.0.0", "tcp/80 10.0.1.12"])];
  expect(first({ a, b }, new StandbyOrder(), 0, ["tcp:80"])).toBe("c");
});

// A word names the standbys that the holder answers, for two seconds.
it.each([
  ["c - -", "c"],
  ["bc c c -", "c"],
  ["bc c -", "b"],
  ["c c bc -", "b"],
  ["- -", "b"],
])("after the answers %s on a LAN, the first standby is %s (X12)", (steps, expected) => {
  const order = new StandbyOrder();
  const hostThat = (hears: boolean) => {
    const answers = hears ? { unanswered: 0, rival: "02:00:00:00:00:0b" } : { unanswered: 3 };
    return { ...web, claims: [{ address: guarded.address, holds: false, ...answers }] };
  };
  const firsts = steps.split(" ").map((step, index) => {
    const world = worldOf({ a: web, b: hostThat(step.includes("b")), c: hostThat(step.includes("c")) });
    return order.rank([{ ...guarded, isOnLan: true }], world, index * 2_000)[0]?.standbys[0]?.instance;
  });
  expect(firsts.at(-1)).toBe(expected);
});
