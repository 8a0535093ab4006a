/** Single decisions about an evacuation of a: how its moves follow their remaps, and what an undo takes back. */
import { expect, it } from "vitest";
import type {
  EvacuationMove,
  EvacuationOrder,
  EvacuationPhase,
  EvacuationPlan,
  MoveState,
} from "../../../../src/core/api/evacuation.ts";
import { defaultPolicy } from "../../../../src/core/api/policy.ts";
import type { Remap } from "../../../../src/core/api/remap.ts";
import { cutOrderOf } from "../../../../src/core/evacuation/drain.ts";
import type { PlanFacts } from "../../../../src/core/evacuation/plan.ts";
import {
  beginEvacuation,
  concluded,
  covers,
  type EvacuationRecord,
  idleMaxMs,
  observe,
  type ProgressFacts,
  reasonNotToResume,
  withoutRemap,
} from "../../../../src/core/evacuation/progress.ts";
import { cutWithin } from "../../../../src/core/evacuation/time-limit.ts";
import { planUndo } from "../../../../src/core/evacuation/undo.ts";
import { remapOf } from "../../../../src/core/remap/view.ts";
import { address, type Fields, otherAddress, type Phase, placeOf, remapIn } from "../remap/facts.ts";

const moveIn = (state: MoveState, more: Partial<EvacuationMove> = {}): EvacuationMove => ({
  address,
  target: "b",
  state,
  ...(state !== "waiting" && { remap: "r2" }),
  ...more,
});
const remap = (phase: Phase, fields: Fields = {}): Remap => remapOf(remapIn(phase, fields));
const query = { source: "a", to: [], policy: defaultPolicy };
const order: EvacuationOrder = { ...query, parallel: 2, confirmed: [], idempotencyKey: "self.a.1", requestedBy: "ann" };
const plan: EvacuationPlan = { ...query, moves: [{ address, target: "b" }], underWay: [], emptied: [] };
const recordWith = (more: Partial<EvacuationRecord> = {}): EvacuationRecord => ({
  ...beginEvacuation(order, plan, "e1", 1_000),
  ...more,
});
const done = (more: Partial<EvacuationRecord> = {}): EvacuationRecord =>
  recordWith({ phase: "completed", moves: [moveIn("completed")], ...more });
const undo = { undo: true } as const;

function heldBy(holder: string | undefined, ...open: Remap[]): ProgressFacts {
  return {
    remap: () => open[0],
    phaseOf: () => open[0]?.phase,
    freeLinkCount: () => 1_023,
    hasRulesPerAddress: () => false,
    remapByKey: () => undefined,
    address: () => (holder ? { address, ...placeOf(holder) } : undefined),
    openRemapsOf: () => open,
    usesOf: () => [],
  };
}

it.each<[MoveState, string, Partial<EvacuationRecord>, EvacuationPhase]>([
  ["switching", "b", {}, "completed"],
  ["switching", "a", {}, "failed"],
  ["switching", "a", undo, "completed"],
  ["switching", "b", undo, "failed"],
  ["draining", "a", {}, "completed"],
  ["draining", "b", { phase: "stopped" }, "stopped"],
])(
  "if the remap of a %s move is forgotten and %s has the address, the evacuation %j is %s",
  (state, holder, more, phase) => {
    expect(observe(recordWith({ moves: [moveIn("completed"), moveIn(state)], ...more }), heldBy(holder)).phase).toBe(
      phase,
    );
  },
);

it("a record stays the same object while no move changes", () => {
  const record = recordWith({
    moves: (["waiting", "draining", "completed", "failed"] as const).map((state) => moveIn(state)),
  });
  expect(observe(record, heldBy("b", remap("draining")))).toBe(record);
});

it("an undo has failed if an address has moved on by its end", () => {
  expect(["a", "c"].map((holder) => concluded(done(undo), heldBy(holder)).phase)).toEqual(["completed", "failed"]);
  for (const record of [
    done({ ...undo, phase: "stopped" }),
    done({ ...undo, phase: "moving" }),
    done({ ...undo, phase: "failed", moves: [moveIn("failed")] }),
  ])
    expect(concluded(record, heldBy("c"))).toEqual(record);
});

const back = { source: "b", target: "a" };
it.each<[string, string | undefined, Phase | undefined, Fields, MoveState | undefined]>([
  ["b", undefined, undefined, {}, "completed"],
  ["b", "a", "arming", {}, "switching"],
  ["b", "a", "draining", {}, undefined],
  ["b", "b", "draining", {}, "draining"],
  ["b", "c", "aborting", {}, "completed"],
  ["b", "b", "draining", { source: "c" }, "completed"],
  ["b", "b", "arming", back, "failed"],
  ["b", "a", "arming", { policy: { steer: "source" } }, "failed"],
  ["b", "c", "arming", { source: "c", policy: { steer: "source" } }, "completed"],
  ["a", "b", "preparing", back, "switching"],
  ["a", "b", "draining", back, undefined],
  ["a", "a", "draining", back, "draining"],
  ["a", "a", "draining", {}, "completed"],
  ["a", "a", "return", { target: "a" }, "completed"],
])(
  "a move to %s of an address at %s, with another remap in %s (%j), is %s without its own",
  (target, holder, phase, fields, state) => {
    expect(
      withoutRemap("a", moveIn("waiting", { target }), heldBy(holder, ...(phase ? [remap(phase, fields)] : [])))?.state,
    ).toBe(state);
  },
);

it.each<[string, Partial<EvacuationOrder>, Partial<EvacuationPlan>]>([
  ["a drain", { drain: { ignorePorts: [], isOwn: false } }, {}],
  ["another pace", { parallel: 3 }, {}],
  ["another policy", { policy: { ...defaultPolicy, follow: false } }, {}],
  ["a further address", {}, { moves: [...plan.moves, { address: otherAddress, target: "b" }] }],
  ["a further remap", {}, { underWay: [remap("draining")] }],
])("a running evacuation covers its own order, but not %s", (_what, ofOrder, ofPlan) => {
  expect([
    covers(recordWith(), order, plan),
    covers(recordWith(), { ...order, ...ofOrder }, { ...plan, ...ofPlan }),
  ]).toEqual([true, false]);
});

it.each<[RegExp, Partial<EvacuationRecord>, number]>([
  [/^$/, {}, 0],
  [/more than an hour/, {}, 1],
  [/^$/, { moves: [moveIn("waiting"), moveIn("switching")] }, 1],
  [/^$/, { phase: "stopped" }, 1],
  [/e9 has replaced it/, { id: "e8" }, 0],
  [/^$/, { id: "e8", moves: [moveIn("switching")] }, 0],
])("a new leader's reason not to resume matches %s, case %#", (expected, more, lateMs) => {
  expect(
    reasonNotToResume(recordWith(more), [recordWith({ id: "e9", replaces: "e8" })], 1_000 + idleMaxMs + lateMs) ?? "",
  ).toMatch(expected);
});

it.each<[string, EvacuationRecord[], string, boolean, number | string]>([
  ["what has left", [done()], "b", true, 1],
  ["nothing that is back", [done()], "a", false, 0],
  ["nothing of another instance", [done({ source: "c" })], "b", true, 0],
  [
    "nothing that was adopted or never began",
    [done({ phase: "stopped", moves: [moveIn("waiting"), moveIn("completed", { adopted: true })] })],
    "b",
    true,
    0,
  ],
  ["nothing after a complete undo", [done(), done(undo)], "b", true, 0],
  ["nothing after an undo that drains", [done(), done({ ...undo, phase: "draining" })], "b", true, 0],
  ["the same after a failed undo", [done(), done({ ...undo, phase: "failed" })], "b", true, 1],
  ["the last move while it switches", [recordWith({ moves: [moveIn("switching")] })], "b", true, 1],
  ["nothing while moves wait", [recordWith()], "b", true, "ADDRESS_BUSY"],
  ["nothing without the agent", [done()], "b", false, "INSTANCE_DOWN"],
])("an undo takes back %s", (_what, all, holder, connected, expected) => {
  const instances = ["a", "b"].map((name) => ({
    name,
    privateAddresses: [],
    addresses: [],
    version: "",
    connected: connected || name === "b",
  }));
  const facts: PlanFacts = {
    instances,
    addresses: [],
    open: [],
    left: new Set(),
    evacuations: [],
    reservedAt: () => [],
  };
  const planned = planUndo(query, all, facts, heldBy(holder).address);
  expect(planned.ok ? planned.value.moves.length : planned.error.code).toBe(expected);
});

it.each([
  [4_000, 0, 0, 0],
  [55_000, 0, 40_000, 10_000],
  [60_000, 10_000, 40_000, 10_000],
  [305_000, 0, 270_000, 30_000],
])(
  "with %i ms until a shutdown and a start of %i ms, the cut begins after %i ms and takes %i ms",
  (limitMs, startMs, deadlineMs, cutOverMs) => {
    expect(cutWithin(limitMs, startMs)).toEqual({ deadlineMs, cutOverMs });
  },
);

it("a drain passes only its own cuts to an earlier remap", () => {
  const policies = [{}, { closeIdleMs: 1 }, { deadlineMs: 2, cutOverMs: 3, onDeadline: "cut" }] as const;
  const remap = { id: "earlier", policy: defaultPolicy } as Remap;
  const terms = { ignorePorts: [], isOwn: false };
  expect(policies.map((policy) => cutOrderOf(remap, { ...defaultPolicy, ...policy }, terms, []))).toStrictEqual([
    undefined,
    { kind: "deadline", cuts: { closeIdleMs: 1 }, replaces: false },
    { kind: "deadline", deadlineMs: 2, cuts: { onDeadline: "cut", cutOverMs: 3 }, replaces: false },
  ]);
});
