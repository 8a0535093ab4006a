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

/** The fault, a scenario that a seed has drawn, and the finding that shows it: event, clients and rule. */
const faults = [
  [
    "new flows that wait for a dead peer",
    { family: 4, traits: [], events: ["move", "server-hangs", "reboot-standby"] },
    "reboot-standby new-udp new-flows",
  ],
  [
    "a UDP flow that outlives its socket",
    {
      family: 6,
      traits: ["address-on-both", "udp-at-master", "unmasked-restore", "ttl-255", "drop-invalid"],
      events: ["move", "reload-saved", "server-stops"],
    },
    "move vpn waited",
  ],
  [
    "an old holder without a route",
    {
      family: 4,
      traits: ["udp-at-master", "ttl-255", "check-searches-address", "route-leaves", "container"],
      events: ["move", "crash-holder", "reboot-standby"],
    },
    "move tcp waited",
  ],
  [
    "writes that an old primary confirms",
    { family: 6, traits: ["redis-not-demoted"], events: ["move", "reload-saved", "reload-saved"] },
    "move writers waited",
  ],
  [
    "sessions that miss their second port",
    {
      family: 4,
      traits: ["drop-invalid", "peer-on-other-device", "near-clients", "second-port"],
      events: ["move", "move", "crash-holder"],
    },
    "move sessions waited",
  ],
  [
    "connections that hang at a NAT router",
    { family: 4, traits: ["near-clients", "redis-demoted", "nat-router"], events: ["move", "move", "server-stops"] },
    "move inward tcp waited",
  ],
  [
    "a client that is lost for its time to live",
    {
      family: 6,
      traits: ["peer-on-other-device", "drop-invalid", "ttl-255"],
      events: ["preempt", "preempt", "server-stops"],
    },
    "preempt distant not-kept",
  ],
  [
    "a saved ruleset that does not load",
    {
      family: 6,
      traits: ["udp-at-master", "tailscale", "address-on-both"],
      events: ["reload-saved", "pause-standby", "move"],
    },
    "reload-saved pair event-failed",
  ],
] as const;

test.concurrent.for(faults)("finds %s in 0.3.0", async ([, scenario, expected], { expect, signal }) => {
  const outcome = await compare(scenario, join(released.root, "bin/baton"), signal);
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
