/** Runs the benchmarks and simulations of the documents at their documented sizes. */
import { it } from "vitest";
import { measuring } from "../../../../walkthrough/measuring.ts";
import { performInSandbox } from "../../../../walkthrough/sandbox.ts";

it.each(Object.entries(measuring))("%s", { timeout: 30 * 60_000 }, (_name, steps) =>
  performInSandbox("checkout", steps),
);
