import { expect, test } from "vitest";
import type { Evacuation, EvacuationPlan } from "../../../../src/core/api/evacuation.ts";
import { defaultPolicy } from "../../../../src/core/api/policy.ts";
import type { Result } from "../../../../src/core/api/result.ts";
import type { InstanceView } from "../../../../src/core/api/views.ts";
import { confirmPlan, type PlanFacts, planEvacuation } from "../../../../src/core/evacuation/plan.ts";
import type { IpAddress } from "../../../../src/core/flow/address.ts";
import { drainingRemap, freshRemap, ip } from "../../cluster/rpc/remap-samples.ts";

function instance(name: string, own: string, connected = true): InstanceView {
  return { name, privateAddresses: [ip(own)], addresses: [], connected, version: "" };
}

const instances = [
  instance("a", "10.0.0.1"),
  instance("off", "10.0.0.2", false),
  instance("six", "fd00::3"),
  instance("four", "10.0.0.4"),
];
const withNew = [...instances, instance("new", "10.0.0.5")];
const own = { address: ip("203.0.113.1"), instance: "a", private: ip("10.0.0.1"), generation: 1n };
const other = ip("203.0.113.2");
const twoFamilies = [own, { ...own, address: ip("2001:db8::1") }];
const two = [own, { ...own, address: other }];

function plan(to: readonly string[], facts: Partial<PlanFacts> = {}, policy = defaultPolicy): Result<EvacuationPlan> {
  const idle = { instances, addresses: [own], open: [], left: new Set<string>(), evacuations: [] };
  return planEvacuation({ source: "a", to, policy }, { ...idle, reservedAt: () => [], ...facts });
}

const takenAtFour = (address: IpAddress): Pick<PlanFacts, "reservedAt"> => ({
  reservedAt: (name) => (name === "four" ? [{ address, instance: name, private: ip("10.0.0.4") }] : []),
});

/** An evacuation with one address that waits. */
function evacuating(source: string, target: string): Pick<PlanFacts, "evacuations"> {
  const rest = { id: "e1", phase: "moving", requestedBy: "", startedAtMs: 0, parallel: 1 } as const;
  const moves: Evacuation["moves"] = [{ address: other, target, state: "waiting" }];
  return { evacuations: [{ ...rest, source, policy: defaultPolicy, moves }] };
}

const refusal = (text: string) => ({ error: { message: expect.stringContaining(text) } });
const going = (...targets: readonly string[]) => ({ value: { moves: targets.map((target) => ({ target })) } });

test("an evacuation gives each address to a connected instance with a private address of its family", () => {
  expect(plan([], { addresses: twoFamilies })).toMatchObject(going("four", "six"));
});

const lacking = (...names: readonly string[]): Partial<PlanFacts> => ({
  instances: [...instances, { ...instance("used", "10.0.0.5"), addresses: [other] }],
  shortfallAt: (name) => Number(names.includes(name)),
});

test("an evacuation prefers an instance that serves the ports to one with fewer addresses (R28)", () => {
  expect(plan([], lacking("four"))).toMatchObject(going("used"));
  expect(plan(["four", "used"], lacking("four"))).toMatchObject(going("used"));
});

test("an evacuation prefers an emptied instance that serves the ports to one that does not (R28)", () => {
  expect(plan([], { ...lacking("used"), left: new Set(["four"]) })).toMatchObject(going("four"));
});

test("an evacuation is not refused if no instance serves the ports, because a script may start the servers", () => {
  expect(plan([], lacking("four", "used"))).toMatchObject(going("four"));
  expect(plan(["four"], lacking("four"))).toMatchObject(going("four"));
});

test("an evacuation parts an IPv4 and an IPv6 address if only different instances serve them (R28)", () => {
  const dual = { ...instance("with-both", "10.0.0.6"), privateAddresses: [ip("10.0.0.6"), ip("fd00::6")] };
  const shortfallAt = (name: string) => Number(name === "with-both");
  const facts = { addresses: twoFamilies, instances: [...instances, dual], shortfallAt };
  expect(plan([], facts)).toMatchObject(going("four", "six"));
});

test("an evacuation keeps an instance's only IPv4 and only IPv6 address together", () => {
  const dual = { ...instance("with-both", "10.0.0.6"), privateAddresses: [ip("10.0.0.6"), ip("fd00::6")] };
  const facts = { addresses: twoFamilies, instances: [...instances, dual] };
  expect(plan([], facts)).toMatchObject(going("with-both", "with-both"));
});

test.each([
  ["four", "1 IPv6 address, but the targets have room for 0"],
  ["off", "no target is connected"],
  ["a", "its own target"],
  ["b", "there is no instance b"],
])("an evacuation to %s is impossible: %s", (target, cause) => {
  expect(plan([target], { addresses: twoFamilies })).toMatchObject(refusal(cause));
});

test.each([
  [{ steer: "source" }, "neither steer nor ports"],
  [{ ports: ["tcp/443"] }, "neither steer nor ports"],
  [{ lingerMs: 4_000_000 }, "linger must be at most"],
] as const)("an evacuation with the policy %j is refused", (policy, cause) => {
  expect(plan([], {}, { ...defaultPolicy, ...policy })).toMatchObject(refusal(cause));
});

test.each([
  ["the leader has reserved", takenAtFour(other)],
  ["another evacuation will need", evacuating("off", "four")],
])("a private address that %s is not free (V2)", (_what, facts) => {
  expect(plan(["four"], facts)).toMatchObject(refusal("room for 0"));
});

test("an earlier evacuation of the same instance takes no room", () => {
  expect(plan([], evacuating("a", "four"))).toMatchObject(going("four"));
});

test("an instance to which another evacuation will move an address is not evacuated", () => {
  expect(plan([], evacuating("off", "a"))).toMatchObject(refusal("evacuation e1 is moving addresses of off to a"));
});

test("an address can return to the private address that its drain uses, and leaves a free one to another address", () => {
  const moves = [
    { address: other, target: "new" },
    { address: own.address, target: "four" },
  ];
  const facts = { instances: withNew, addresses: two, ...takenAtFour(own.address) };
  expect(plan(["new", "four"], facts)).toMatchObject({ value: { moves } });
});

test.each([
  ["drain", { open: [{ ...drainingRemap, address: other, source: "four", target: "off" }] }],
  ["are being evacuated", evacuating("four", "off")],
])("an evacuation names the instances that it left out because they %s", (_what, facts) => {
  const next = expect.stringContaining("left out because addresses are moving away from them: four");
  expect(plan([], facts)).toMatchObject({ error: { details: { next } } });
});

test.each([
  ["is aborting", "aborting", 0],
  ["drains although the address has returned", "draining", 1],
] as const)("an address still has to move if its remap %s", (_what, phase, followed) => {
  const open = [{ ...freshRemap, address: own.address, source: "a", target: "off", phase }];
  expect(plan([], { open })).toMatchObject({
    value: { moves: [{ address: own.address }], underWay: { length: followed } },
  });
});

test.each([
  ["comes last", [], ["new", "four"], ["four"]],
  ["is like any other if --to names it", ["four", "new"], ["four", "new"], []],
] as const)("an emptied instance %s", (_what, to, targets, emptied) => {
  const planned = plan(to, { instances: withNew, addresses: two, left: new Set(["four"]) });
  expect(planned).toMatchObject({ value: { ...going(...targets).value, emptied } });
});

test("an instance that still has an address is not emptied", () => {
  const all = [instance("a", "10.0.0.1"), { ...instance("b", "10.0.0.2"), addresses: [ip("2001:db8::2")] }];
  expect(plan([], { instances: all, left: new Set(["b"]) })).toMatchObject({ value: { emptied: [] } });
});

test("an evacuation is refused while a remap of some ports keeps an address from moving", () => {
  const policy = { ...freshRemap.policy, ports: ["tcp/443"] } as const;
  const open = [{ ...freshRemap, address: own.address, source: "a", target: "off", policy }];
  expect(plan([], { open })).toMatchObject(refusal("is moving ports of"));
});

test("a confirmed plan keeps its targets, drops addresses that have left, and is refused if one has come", () => {
  const moves = [{ address: own.address, target: "four" }];
  const now: EvacuationPlan = { source: "a", policy: defaultPolicy, moves, underWay: [], emptied: [] };
  const gone = { address: other, target: "four" };
  expect(confirmPlan(now, [gone, { address: own.address, target: "new" }])).toMatchObject(going("new"));
  expect(confirmPlan(now, [gone])).toMatchObject(refusal(`has got ${own.address} since`));
});

test("a held-back instance is not evacuated, even if the store has no address for it", () => {
  const held = { ...instance("a", "10.0.0.1"), heldBack: "its state is unknown" };
  expect(plan([], { instances: [held], addresses: [] })).toMatchObject(refusal("a is held back"));
});

test.each([
  [
    "the only target drains",
    [],
    { instances: instances.filter(({ name }) => name !== "six"), ...evacuating("four", "off") },
    /^wait until a drain ends/,
  ],
  ["no target is connected", ["off"], {}, /^start the agent/],
  ["a LAN's target lacks the family", ["six"], { isOnHost: () => true }, /^give a target an IPv4 address of its own/],
  ["a target behind gateways is full", ["four"], takenAtFour(other), /^give agents more private addresses/],
])("the advice fits if %s", (_what, to, facts, next) => {
  expect(plan(to, facts)).toMatchObject({ error: { details: { next: expect.stringMatching(next) } } });
});
