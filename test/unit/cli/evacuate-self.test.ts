import { expect, test } from "vitest";
import { expectEvacuated, ownEvacuation } from "../../../services/cli/shutdown/evacuate-self.ts";
import { callFailed } from "../../../src/cluster/rpc/client/maintenance/calls.ts";
import type { ErrorCode } from "../../../src/core/api/error.ts";
import type { Evacuation } from "../../../src/core/api/evacuation.ts";
import { type Use, useCause, useText } from "../../../src/core/api/use.ts";
import { systemClock } from "../../../src/runtime/clock.ts";

test("the evacuation at shutdown fails while the host is in use, except for floating addresses", () => {
  const ending = (kind: Use["kind"]) => () => {
    const use = { instance: "a", address: "10.0.1.100", kind };
    expectEvacuated({ id: "e1", phase: "completed", inUse: useText(use), inUseCause: useCause(use) });
  };
  expect(ending("taken")).toThrow("a is in use");
  expect(ending("floating")).not.toThrow();
  expect(ending("floating-connections")).not.toThrow();
});

test.each<[ErrorCode, number, string, number[]]>([
  ["REMAP_IN_PROGRESS", 2, "e1", [9_000, 8_500, 8_000]],
  ["REMAP_IN_PROGRESS", 99, "refused", [9_000, 8_500, 8_000, 7_500, 7_000, 6_500, 6_000]],
  ["NO_FREE_PRIVATE", 1, "refused", [9_000]],
])("the drain at shutdown that meets %s %i times ends with %s (V16)", async (code, refusals, outcome, limitsMs) => {
  let nowMs = 0;
  const sleep = async (ms: number): Promise<void> => {
    nowMs += ms;
  };
  const clock = { ...systemClock, monotonicMs: () => nowMs, sleep };
  const asked: number[] = [];
  const evacuateSelf = async ({ withinMs }: { readonly withinMs: number }): Promise<Evacuation> => {
    if (asked.push(withinMs) <= refusals) throw callFailed({ code, message: "refused" });
    return { id: "e1" } as Evacuation;
  };
  const request = { source: "a", withinMs: 9_000, idempotencyKey: "key" };
  const ask = ownEvacuation({ evacuateSelf }, request, { clock, signal: new AbortController().signal });
  expect(
    await ask({}).then(
      ({ id }) => id,
      ({ message }) => message,
    ),
  ).toBe(outcome);
  expect(asked).toEqual(limitsMs);
});
