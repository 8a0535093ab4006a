import { expect, test } from "vitest";
import { pauseAfterStateMs } from "../../../src/agent/pace.ts";
import { parallelDefault } from "../../../src/core/api/evacuation.ts";

test("the states of an evacuation leave time for other work, and those of one remap never wait", () => {
  expect(pauseAfterStateMs(parallelDefault, 300)).toBe(300);
  expect(pauseAfterStateMs(parallelDefault, 60_000)).toBe(1_000);
  expect(pauseAfterStateMs(1, 300)).toBe(0);
});
