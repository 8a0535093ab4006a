/** How the leader counts the time that hosts are away. */
import { expect, it } from "vitest";
import { type Absences, type AwayHost, countAbsences, isOverdue } from "../../../../src/core/maintenance/absence.ts";

const host = (id: string, hasConnected = true): AwayHost => ({ id, forgetAfterMs: 60_000, hasConnected });
const [a, b, c] = [host("a"), host("b"), host("c")];

function after(seconds: number, away: readonly AwayHost[], instances: number, before: Absences = new Map()): Absences {
  let absences = before;
  for (let second = 0; second < seconds; second++) absences = countAbsences(absences, away, instances, 1_000);
  return absences;
}

it.each([
  ["the only instance", [a], 1, 60],
  ["two of seven instances", [a, b], 7, 60],
  ["two of six instances", [a, b], 6, 240],
  ["all instances", [a, b, c], 3, 240],
  ["a host that has never connected", [host("a", false), host("b", false)], 2, 300],
] as const)("the time of %s ends after the right number of seconds", (_, away, instances, seconds) => {
  const isOverdueAfter = (passed: number): boolean => isOverdue(away[0], after(passed, away, instances));
  expect([isOverdueAfter(seconds), isOverdueAfter(seconds + 1)]).toEqual([false, true]);
});

it("the host that returns last from a partition is not overdue when the others are back", () => {
  expect(isOverdue(c, after(10, [c], 3, after(120, [a, b, c], 3)))).toBe(false);
});

it("a dead host that the cluster keeps does not slow the count of the next one", () => {
  expect(isOverdue(b, after(61, [a, b], 2, after(61, [a], 2)))).toBe(true);
});

it("a host that was back begins at zero", () => {
  expect(after(1, [a], 9, after(1, [], 9, after(59, [a], 9))).get("a")).toBe(0);
});

it("a pause of the leader counts as two seconds", () => {
  expect(countAbsences(after(1, [a], 9), [a], 9, 3_600_000).get("a")).toBe(2_000);
});
