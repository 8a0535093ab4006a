/** What the report of a drain says about options that have no effect. */
import { expect, it } from "vitest";
import { withUnusedOptions } from "../../../../src/core/api/unused-options.ts";

it.each([
  [{}, []],
  [{ deadlineMs: 0, onDeadline: "cut", cutOverMs: 5 }, []],
  [{ onDeadline: "cut" }, ["onDeadline"]],
  [{ deadlineMs: 5, onDeadline: "wait", cutOverMs: 5 }, ["cutOverMs"]],
  [{ onDeadline: "cut", cutOverMs: 5 }, ["onDeadline", "cutOverMs"]],
] as const)("a drain with %j has notices of %j (B12)", (request, names) => {
  const { notices } = withUnusedOptions(request, { moves: [], notices: ["another"] });
  expect(notices).toEqual([...names.map((name) => expect.stringContaining(`The option ${name} `)), "another"]);
});
