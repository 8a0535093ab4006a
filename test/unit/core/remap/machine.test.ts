import { describe, expect, it } from "vitest";
import { remapPhases } from "../../../../src/core/api/remap.ts";
import { transitions } from "../../../../src/core/remap/machine.ts";

const kinds = [
  "observed",
  "committed",
  "barrier",
  "counted",
  "owned",
  "driven",
  "abort",
  "cut",
  "release",
  "deadline",
  "share",
  "cut-some",
];

describe("the table of transitions", () => {
  it("has an entry for every phase and event", () => {
    expect(Object.keys(transitions).sort()).toEqual([...remapPhases].sort());
    for (const phase of remapPhases) expect(Object.keys(transitions[phase]).sort()).toEqual([...kinds].sort());
  });
});
