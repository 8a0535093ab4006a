/** What a provider's answer means after a flip. */
import { expect, it } from "vitest";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import { type DriftFacts, driftOf } from "../../../../src/core/remap/edges/drift.ts";

const places = { a: "10.0.0.1", b: "10.0.0.2", c: "10.0.0.3" };
const record = {
  id: "r1",
  sourcePrivate: places.a,
  targetPrivate: places.b,
  callsAnswered: true,
  phaseAtMs: { switching: 0, draining: 1_000 },
};
const nodes = new Map(Object.entries(places).map(([name, own]) => [name, { name, privateAddresses: [own] }]));
const remaps = { base: { instance: "b", private: places.b }, flipped: [] };

it.each([
  ["b", 2_000, { kind: "none" }],
  ["a", 2_000, { kind: "outdated", remap: "r1" }],
  ["a", 60_999, { kind: "outdated" }],
  ["a", 61_000, { kind: "moved", to: { instance: "a" } }],
  ["c", 2_000, { kind: "moved", to: { instance: "c" } }],
] as const)("after a flip from a to b, the answer %s at %i ms is %o (X7)", (name, wallMs, expected) => {
  const location = { at: [places[name] as IpAddress], onHost: false, clientMtu: 1_500, keepsFlows: false };
  const facts = { remaps, remembered: [{ record }], inventory: { nodes }, wallMs } as unknown as DriftFacts;
  expect(driftOf(location, facts)).toMatchObject(expected);
});
