import { expect, test } from "vitest";
import { type EvacuationRecord, keepsShardsAway } from "../../../../src/core/evacuation/progress.ts";

test.each([
  ["while addresses move, also after a restart", { phase: "moving" }, "second", true, true],
  ["after its end", { phase: "completed" }, "first", false, true],
  ["at a new leader", { phase: "completed" }, undefined, false, true],
  ["after a reboot", { phase: "completed" }, "second", false, false],
  ["when an address is back", { phase: "completed" }, "first", true, false],
  ["when it is stopped", { phase: "stopped" }, "first", false, false],
  ["if it is an undo", { phase: "moving", undo: true }, "first", false, false],
])("an evacuation decides on the shards %s (P17)", (_when, fields, boot, hasAddresses, isAway) => {
  expect(keepsShardsAway({ hostingBoot: "first", ...fields } as EvacuationRecord, boot, hasAddresses, false)).toBe(
    isAway,
  );
});

test.each([true, false])(
  "after a drain and a reboot, the cordon (%s) decides whether the shards stay away (P17)",
  (isCordoned) => {
    const record = { hostingBoot: "first", phase: "completed", drain: {} } as EvacuationRecord;
    expect(keepsShardsAway(record, "second", false, isCordoned)).toBe(isCordoned);
  },
);
