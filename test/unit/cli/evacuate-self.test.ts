import { expect, test } from "vitest";
import { expectEvacuated } from "../../../services/cli/shutdown/evacuate-self.ts";
import { type Use, useCause, useText } from "../../../src/core/api/use.ts";

test("the evacuation at shutdown fails while the host is in use, except for floating addresses", () => {
  const ending = (kind: Use["kind"]) => () => {
    const use = { instance: "a", address: "10.0.1.100", kind };
    expectEvacuated({ id: "e1", phase: "completed", inUse: useText(use), inUseCause: useCause(use) });
  };
  expect(ending("taken")).toThrow("a is in use");
  expect(ending("floating")).not.toThrow();
  expect(ending("floating-connections")).not.toThrow();
});
