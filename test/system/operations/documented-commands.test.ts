/** The first commands that a reader types. The soak test of the same name runs all others. */
import { it } from "vitest";
import { hasVariants } from "../../support/variants.ts";
import { firstSteps, pairSteps } from "../../walkthrough/operating.ts";
import { performInSandbox } from "../../walkthrough/sandbox.ts";
import { tutorials } from "../../walkthrough/tutorial.ts";

it.each(Object.entries(tutorials))("%s moves an address during a download", { timeout: 240_000 }, (_page, steps) =>
  performInSandbox("checkout", steps),
);

if (hasVariants)
  it(
    "the commands of docs/reference/lab.md start a lab, move an address and remove the lab",
    { timeout: 240_000 },
    () => performInSandbox("checkout", firstSteps),
  );

if (hasVariants)
  it("the commands that the lab suggests stop keepalived while a download continues", { timeout: 240_000 }, () =>
    performInSandbox("checkout", pairSteps),
  );
