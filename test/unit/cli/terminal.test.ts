import { expect, it } from "vitest";
import { processTerminal } from "../../../services/cli/terminal.ts";

it("a new terminal adds no listener to the standard output", () => {
  const before = process.stdout.listenerCount("error");
  processTerminal({});
  expect(process.stdout.listenerCount("error")).toBe(before);
});
