/** When the agents of a host with many remaps get their states. */
import { expect, test } from "vitest";
import { GatheredOrders } from "../../../src/coordinator/remaps/gathered-orders.ts";
import type { RemapState } from "../../../src/core/remap/record.ts";

const at = (kind: string, stage?: string) =>
  ({ record: { target: "vm-b", phase: { kind, stage } }, live: { linksUp: true } }) as RemapState;

/** One of 50 remaps has advanced. Returns the agents that are due after this time. */
function due(advanced: RemapState, others: RemapState, afterMs: number, isAtRest = true) {
  const orders = new GatheredOrders();
  orders.add(advanced, ["vm-a", "vm-b"], 0);
  const remaps = () => [advanced, ...Array(49).fill(others)];
  const agents = orders.take(isAtRest, remaps, afterMs);
  if (agents.length > 0) expect(orders.take(true, remaps, 10_000)).toEqual([]);
  return agents;
}

test("orders wait for the remaps that are one step behind, but not for long (V40)", () => {
  expect(due(at("arming"), at("preparing"), 999)).toEqual([]);
  expect(due(at("arming"), at("preparing"), 1_000)).toEqual(["vm-a", "vm-b"]);
});

test("orders leave as soon as all remaps have taken the step, and are stored", () => {
  expect(due(at("arming"), at("arming"), 0, false)).toEqual([]);
  expect(due(at("arming"), at("arming"), 0)).toEqual(["vm-a", "vm-b"]);
  expect(due(at("switching", "settle"), at("preparing"), 0)).toEqual(["vm-a", "vm-b"]);
});

test("a source's orders after the flip wait for no other flip", () => {
  expect(due(at("switching", "return"), at("switching", "flip"), 0)).toEqual(["vm-a", "vm-b"]);
});

test("orders don't wait for remaps whose own orders wait", () => {
  const orders = new GatheredOrders();
  const remaps = [at("arming"), at("preparing")];
  for (const state of remaps) orders.add(state, ["vm-a"], 0);
  expect(orders.take(true, () => remaps, 0)).toEqual(["vm-a"]);
});
