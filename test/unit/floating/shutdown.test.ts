import { expect, it } from "vitest";
import { cutWithin } from "../../../src/core/evacuation/time-limit.ts";

it("a cut at shutdown ends 5 s before the limit, and earlier after a slow start of the command", () => {
  expect(cutWithin(60_000, 400)).toEqual({ deadlineMs: 44_000, cutOverMs: 11_000 });
  expect(cutWithin(60_000, 20_000)).toEqual({ deadlineMs: 32_000, cutOverMs: 8_000 });
  expect(cutWithin(25_000, 35_000)).toEqual({ deadlineMs: 0, cutOverMs: 0 });
});
