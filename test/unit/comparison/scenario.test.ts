import { expect, test } from "vitest";
import { kinds } from "../../comparison/kinds.ts";
import { draw, eventNames, objectionTo, type Scenario, traitNames } from "../../comparison/scenario.ts";
import { traits } from "../../comparison/traits.ts";

const drawn = Array.from({ length: 100 }, (_, index) => draw(index + 1));
const withInit = drawn.map((_, index) => draw(index + 1, { keep: "planned", init: true }));

test("a seed always draws the same scenario", () => {
  expect(draw(7)).toEqual(drawn[6]);
});

test.for([4, 6] as const)("100 seeds draw every trait and event in IPv%i", (family) => {
  const seen = withInit
    .filter((scenario) => scenario.family === family)
    .flatMap((scenario) => [...scenario.traits, ...scenario.events]);
  expect([...traitNames, ...eventNames].filter((name) => !seen.includes(name))).toEqual(
    family === 4 ? ["wait"] : ["other-network", "rp-filter", "wait"],
  );
});

test("drawn and named scenarios are possible", () => {
  const named = Object.values(kinds).map((kind): Scenario => ({ family: 6, ...kind }));
  expect([...drawn, ...withInit, ...named].flatMap((scenario) => objectionTo(scenario) ?? [])).toEqual([]);
});

test("traits exclude only traits and events that exist", () => {
  expect([...traitNames, ...eventNames]).toEqual(
    expect.arrayContaining(Object.values(traits).flatMap(({ excludes = [] }) => excludes)),
  );
});

test.for<[string, Partial<Scenario>]>([
  ["rp-filter exists only in IPv4", { traits: ["rp-filter"] }],
  ["calico does not work with tailscale", { traits: ["calico", "tailscale"] }],
  ["address-on-both does not work with pause-holder", { traits: ["address-on-both"], events: ["pause-holder"] }],
  ["move can't happen while the standby is off", { events: ["crash-holder", "move"] }],
  ["broker needs --init", { traits: ["broker"] }],
  ["resume can't happen while the standby is healthy", { events: ["resume"] }],
  ["with streams, server-hangs harms clients unless baton rests", { traits: ["streams"], events: ["server-hangs"] }],
  ["wait must be the last event", { events: ["wait", "move"] }],
])("a scenario is refused because %s", ([reason, part]) => {
  expect(objectionTo({ family: 6, traits: [], events: [], ...part })).toBe(reason);
});
