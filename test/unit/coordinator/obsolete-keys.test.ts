import { expect, it, onTestFinished } from "vitest";
import { type ObsoleteKeysOptions, removeObsoleteKeys } from "../../../src/coordinator/store/obsolete-keys.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { quietLog } from "../../support/tracker.ts";

it("obsolete keys stay while an address moves, but not for ever", async () => {
  using clock = new SimulatedClock();
  const end = new AbortController();
  onTestFinished(() => end.abort());
  const obsolete: string[] = [];
  const removed: string[] = [];
  let isMoving = true;
  void removeObsoleteKeys({
    bucket: { remove: async (keys) => void removed.push(...keys), removeMarkers: async () => false },
    mirror: {
      stored: { takeObsolete: () => obsolete.splice(0), putBack() {} },
    } as unknown as ObsoleteKeysOptions["mirror"],
    isMoving: () => isMoving,
    ...{ delayMs: 0, signal: end.signal, clock, log: quietLog },
  });
  await clock.advance(100);

  obsolete.push("a");
  await clock.advance(2_000);
  expect(removed).toEqual([]);
  isMoving = false;
  await clock.advance(500);
  expect(removed).toEqual(["a"]);

  isMoving = true;
  obsolete.push("b");
  await clock.advance(5_500);
  expect(removed).toEqual(["a", "b"]);
});
