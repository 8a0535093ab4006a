/** Tests the comparison run itself: it finds the known faults of version 0.3.0, and no difference between two controls. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, test } from "vitest";
import { compare } from "../../../comparison/compare.ts";
import { reportOf } from "../../../comparison/report.ts";
import { draw } from "../../../comparison/scenario.ts";
import { type Checkout, unpackCheckout } from "../../../support/checkout.ts";

let released: Checkout;
beforeAll(async () => {
  released = await unpackCheckout("6a578998");
});
afterAll(() => released?.[Symbol.dispose]());

/** The seed, the fault, and the finding that shows it: event, clients and rule. */
const faults = [
  [17, "new flows that wait for a dead peer", "reboot-standby new-udp new-flows"],
  [1, "a UDP flow that outlives its socket", "move vpn waited"],
  [3, "an old holder without a route", "move tcp waited"],
  [7, "writes that an old primary confirms", "move writers waited"],
  [14, "sessions that miss their second port", "move sessions waited"],
  [18, "connections that hang at a NAT router", "move inward tcp waited"],
  [21, "a client that is lost for its time to live", "preempt distant not-kept"],
  [29, "a saved ruleset that does not load", "reload-saved pair event-failed"],
] as const;

test.concurrent.for(faults)("seed %i finds %s in 0.3.0", async ([seed, , expected], { expect, signal }) => {
  const outcome = await compare(draw(seed), join(released.root, "bin/baton"), signal);
  const found = outcome.steps.flatMap(({ name, findings }) =>
    findings.map(({ about, rule }) => `${name} ${about} ${rule}`),
  );
  expect(found, reportOf(outcome)).toContain(expected);
  if (outcome.directory !== undefined) rmSync(outcome.directory, { recursive: true });
});

test.concurrent.for([3, 9, 10, 24, 35])(
  "seed %i finds no difference between two controls",
  async (seed, { expect, signal }) => {
    const outcome = await compare(draw(seed), undefined, signal);
    expect(outcome.verdict, reportOf(outcome)).toBe("ok");
  },
);
