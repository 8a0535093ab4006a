import { expect, test } from "vitest";
import type { RemapRow } from "../../../services/console/model/tables.ts";
import { verdictOf } from "../../../services/console/model/verdict.ts";
import { remap } from "./rows.ts";

const flows = { ...remap().flows, lost: 20 };
const failover = { outcome: "source-lost", failover: "vm-a does not answer gw1" } as const;

test.each<[string, string, Partial<RemapRow>]>([
  ["good", "The address has moved to vm-b, and vm-a has finished its connections.", {}],
  ["bad", "The address has moved to vm-b, and vm-a has lost 20 connections.", { flows }],
  ["warn", "The address has returned to vm-a, because ops moved it back.", { returned: "ops moved it back" }],
  ["bad", "vm-a failed, and lost 20 connections.", { ...failover, flows }],
  ["bad", "vm-a failed, and lost an unknown number of connections.", { ...failover, flowsUnknown: true }],
])("the verdict is %s: %s (W9)", (tone, text, change) => {
  expect(verdictOf(remap({ phase: "completed", outcome: "completed", ...change }))).toEqual([tone, text]);
});
