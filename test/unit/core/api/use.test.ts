import { expect, test } from "vitest";
import { type UseFacts, usesOf, usesOfSource } from "../../../../src/core/api/use.ts";

const address = "203.0.113.10";
const atB = { address, instance: "b" };
const away = { id: "r1", address, source: "a", target: "b", phase: "completed", policy: {} };
const back = { ...away, id: "r2", source: "b", target: "a" };
const floating = (holds: boolean, connectionsLeft: number) => [
  { address: "203.0.113.11", hosts: [{ instance: "a", holds, connectionsLeft }] },
];

test.each<[string, Partial<UseFacts>, boolean]>([
  ["", { floating: floating(false, 0) }, true],
  ["", { remaps: [{ ...back, phase: "aborting" }] }, true],
  ["holds", { addresses: [{ address, instance: "a" }] }, false],
  ["holds", { addresses: [{ ...atB, ports: [{ port: "tcp/22", instance: "a" }] }] }, true],
  ["taken", { addresses: [{ ...atB, takenBy: "a" }] }, false],
  ["relays", { addresses: [{ ...atB, relay: "a" }] }, true],
  ["arriving", { remaps: [{ ...back, phase: "arming" }] }, false],
  ["leaving", { remaps: [{ ...away, id: "r3", phase: "draining" }] }, false],
  ["floating", { floating: floating(true, 0) }, true],
  ["floating-connections", { floating: floating(false, 1) }, true],
])("the source of a completed remap has the use '%s' with %j (V8)", (kind, change, isFreeOfMoved) => {
  const facts = { addresses: [atB], remaps: [away], ...change };
  expect(
    usesOf("a", facts)
      .map((use) => use.kind)
      .join(),
  ).toBe(kind);
  expect(usesOfSource(away, facts).length === 0).toBe(isFreeOfMoved);
});

test("the source of a port is in use again when the port has returned to the rest of the address (V8)", () => {
  const ofPort = { ...away, policy: { ports: ["tcp/22"] } };
  const usesWith = (ports: { port: string; instance: string }[]) =>
    usesOfSource(ofPort, { addresses: [{ address, instance: "a", ports }], remaps: [] });
  expect(usesWith([{ port: "tcp/22", instance: "b" }])).toEqual([]);
  expect(usesWith([])).toMatchObject([{ kind: "holds" }]);
});
