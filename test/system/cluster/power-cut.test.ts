/** One power cut of the control host. test/soak/store/power-cut.test.ts has all phases, and three control hosts. */
import { expect, test } from "vitest";
import { hasLoopDevices } from "../power/disk.ts";
import { cutMs, PowerCuts } from "../power/power-cuts.ts";

test.skipIf(!hasLoopDevices)(
  "a power cut of the control host during a drain moves no address back, and breaks no connection (F12)",
  {
    timeout: cutMs,
  },
  async () => {
    await using cuts = await PowerCuts.start("power", { secure: true }, 0);
    await cuts.cutAt("draining");
    expect(JSON.stringify((await cuts.fixture.baton("status")).json)).toContain(
      "the records of 1 public address from the nodes",
    );
  },
);
