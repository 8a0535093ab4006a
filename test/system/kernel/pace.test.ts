import { expect, test } from "vitest";
import { Namespace } from "./namespace.ts";
import type { PaceObservations } from "./pace.script.ts";

test("an agent that watches another host rests between its ticks, until the kernel reports a change (D15)", async () => {
  using namespace = new Namespace("pace");
  const seen = await namespace.script<PaceObservations>("pace.script.ts");
  expect(seen.checksAtRest).toBe(0);
  expect(seen.checksAfterChange).toBeGreaterThan(0);
  // A failover counts ticks, so none may come early. A timer of Node.js may fire 2 ms too soon.
  expect(seen.shortestTickGapMs).toBeGreaterThanOrEqual(248);
});
