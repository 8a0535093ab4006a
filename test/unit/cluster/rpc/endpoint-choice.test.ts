import { expect, test } from "vitest";
import { EndpointChoice } from "../../../../src/cluster/rpc/client/endpoint-choice.ts";
import { paceOf } from "../../../../src/coordinator/nodes/node-pace.ts";

const endpoints = ["c1:1", "c2:1", "c3:1"];
const lost = { kind: "lost", served: false } as const;

test("nodes start with different coordinators", () => {
  const starts = [0, 0.4, 0.9].map((random) => new EndpointChoice(endpoints, () => random).first());
  expect(starts).toEqual(endpoints.map((endpoint) => ({ endpoint, waitMs: 0 })));
});

test("coordinators are tried in turn, with growing delays up to a limit", () => {
  const choice = new EndpointChoice(endpoints, () => 0.5);
  expect(choice.first().endpoint).toBe("c2:1");
  const tries = Array.from({ length: 8 }, () => choice.after(lost));
  expect(tries.map((next) => next.endpoint)).toEqual(["c3:1", "c1:1", "c2:1", "c3:1", "c1:1", "c2:1", "c3:1", "c1:1"]);
  expect(tries.map((next) => next.waitMs)).toEqual([50, 100, 200, 400, 800, 1000, 1000, 1000]);
});

test("delays are short again after a connection that delivered states", () => {
  const choice = new EndpointChoice(endpoints, () => 0.5);
  for (let failure = 0; failure < 5; failure++) choice.after(lost);
  expect(choice.after({ kind: "lost", served: true }).waitMs).toBe(50);
});

test.each([lost, { kind: "not-leader", leader: undefined }] as const)(
  "nodes reconnect over a time that grows with their number: $kind",
  (end) => {
    const latestMs = (nodes: number) =>
      new EndpointChoice(endpoints, () => 1).after(end, paceOf(nodes).reconnectWithinMs).waitMs;
    expect([10, 1_000, 10_000].map(latestMs)).toEqual([100, 2_000, 20_000]);
  },
);

test("many nodes spread further while their connections time out", () => {
  const choice = new EndpointChoice(endpoints, () => 0.5);
  choice.after(lost, 20_000);
  expect(choice.after(lost).waitMs).toBe(100);
  expect(Array.from({ length: 4 }, () => choice.after({ kind: "timeout" }).waitMs)).toEqual([
    10_000, 20_000, 40_000, 60_000,
  ]);
});

test("a hint to the leader is followed without delay", () => {
  const choice = new EndpointChoice(endpoints, () => 0);
  expect(choice.after({ kind: "not-leader", leader: "c9:1" })).toEqual({ endpoint: "c9:1", waitMs: 0 });
});

test("hints of two coordinators that name each other are followed only a few times in a row", () => {
  const choice = new EndpointChoice(endpoints, () => 0.5);
  const waits = Array.from({ length: 8 }, () => choice.after({ kind: "not-leader", leader: "c9:1" }).waitMs);
  expect(waits).toEqual([0, 0, 0, 50, 0, 0, 0, 100]);
});

test("without a hint, the next coordinator is tried after a delay", () => {
  const choice = new EndpointChoice(endpoints, () => 0.5);
  expect(choice.after({ kind: "not-leader", leader: undefined })).toEqual({ endpoint: "c3:1", waitMs: 50 });
});

test("after the loss of their leader, few nodes keep their delays short for a while, and many nodes do not", () => {
  const latestMs = (nodes: number, failures: number) => {
    const choice = new EndpointChoice(endpoints, () => 1);
    choice.after({ kind: "lost", served: true }, paceOf(nodes).reconnectWithinMs);
    return Array.from({ length: failures }, () => choice.after(lost)).at(-1)?.waitMs;
  };
  expect([10, 500, 10_000].map((nodes) => latestMs(nodes, 100))).toEqual([500, 1_000, 2_000]);
  expect(latestMs(10, 200)).toBe(2_000);
});

test.each([
  ["is lost, the coordinator that named it is asked again", true, "c1:1"],
  ["can't be reached, the next coordinator is tried", false, "c2:1"],
])("if the leader that a hint named %s", (_what, served, next) => {
  const choice = new EndpointChoice(endpoints, () => 0);
  choice.after({ kind: "not-leader", leader: "c2:1" });
  expect(choice.after({ kind: "lost", served }).endpoint).toBe(next);
});

test("a follower that names the leader which has just fallen silent is asked again, and then believed", () => {
  const choice = new EndpointChoice(endpoints, () => 0);
  const hint = { kind: "not-leader", leader: choice.first().endpoint } as const;
  expect(choice.after({ kind: "silent" }).endpoint).toBe("c2:1");
  expect(choice.after(hint)).toEqual({ endpoint: "c2:1", waitMs: 500 });
  expect(choice.after(hint)).toEqual({ endpoint: "c1:1", waitMs: 0 });
});

test("a hint to a leader that fell silent before another one led is followed at once", () => {
  const choice = new EndpointChoice(endpoints, () => 0);
  const hint = { kind: "not-leader", leader: choice.first().endpoint } as const;
  choice.after({ kind: "silent" });
  choice.after({ kind: "lost", served: true });
  expect(choice.after(hint)).toEqual({ endpoint: "c1:1", waitMs: 0 });
});

test.each([
  { nodes: 20, timeoutMs: 3_000, tries: 20 },
  { nodes: 10_000, timeoutMs: 15_000, tries: 1 },
])("one of $nodes nodes waits $timeoutMs ms for a coordinator, and asks it again after $tries other tries", (row) => {
  const choice = new EndpointChoice(["dead:1", "busy:1"], () => 0);
  choice.first();
  expect(choice.after({ kind: "lost", served: true }, 2 * row.nodes).endpoint).toBe("busy:1");
  expect(choice.connectTimeoutMs).toBe(row.timeoutMs);
  const later = [choice.after({ kind: "timeout" })];
  while (later.length < 30) later.push(choice.after({ kind: "lost", served: false }));
  expect(later.findIndex(({ endpoint }) => endpoint === "busy:1")).toBe(row.tries);
});
