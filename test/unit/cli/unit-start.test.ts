import { expect, it } from "vitest";
import { untilStarted } from "../../../services/cli/setup/unit-start.ts";
import { systemClock } from "../../../src/runtime/clock.ts";

it.each([
  ["is slow", ["start-pre a", "start a", "running a"], true, 1_000],
  ["has failed", ["auto-restart a"], false, 0],
  ["fails between two looks", ["start a", "start b"], false, 500],
  ["hangs", ["start a"], false, 600_000],
])("waits for the outcome of a unit that %s", async (_, states, hasStarted, tookMs) => {
  let nowMs = 0;
  const sleep = async (ms: number) => {
    nowMs += ms;
  };
  const shell = { clock: { ...systemClock, monotonicMs: () => nowMs, sleep }, signal: new AbortController().signal };
  const show = () => `SubState=${(states[nowMs / 500] ?? states.at(-1))?.replace(" ", "\nInvocationID=")}\n`;
  expect([await untilStarted(shell, show, () => {}), nowMs]).toEqual([hasStarted, tookMs]);
});
