import { expect, test } from "vitest";
import { progressLines } from "../../../services/cli/render/evacuation.ts";
import { freshRemap, ip } from "../cluster/rpc/remap-samples.ts";

test("the view of an evacuation counts all addresses, names failures, and fits a terminal", () => {
  const move = { address: ip("203.0.113.1"), target: "b" };
  const moving = Array(200).fill({ kind: "moving", move, remap: freshRemap });
  const lines = progressLines("a", [
    ...moving,
    { kind: "waiting", move },
    { kind: "refused", move, message: "no room" },
  ]);
  expect(lines[0]).toContain("  1 waiting, 200 switching, 1 failed of 202");
  expect(JSON.stringify(lines.at(-1))).toContain("no room");
  expect(lines.length).toBeLessThan(24);
});
