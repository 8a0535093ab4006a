/** One power cut of the control host. test/soak/power-cut.test.ts has all phases, and three control hosts. */
import { test } from "vitest";
import { cutMs, PowerCuts } from "./power/power-cuts.ts";

test("a power cut of the control host during a drain moves no address back, and breaks no connection (F12)", {
  timeout: cutMs,
}, async () => {
  await using cuts = await PowerCuts.start("power", { secure: true }, 0);
  await cuts.cutAt("draining");
});
