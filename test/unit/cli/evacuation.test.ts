import { expect, test } from "vitest";
import { planEvacuation } from "../../../services/cli/evacuation/plan.ts";
import { progressLines } from "../../../services/cli/render/evacuation.ts";
import type { InstanceView } from "../../../src/api/views.ts";
import { ip } from "../dataplane/gateway-states.ts";
import { drainingRemap, freshRemap } from "../rpc/remap-samples.ts";

function instance(name: string, own: string, connected = true): InstanceView {
  return {
    name,
    privateAddresses: [ip(own)],
    addresses: [],
    connected,
    version: "",
    troubles: [],
    flowsUnknown: false,
  };
}

const instances = [
  instance("a", "10.0.0.1"),
  instance("off", "10.0.0.2", false),
  instance("six", "fd00::3"),
  instance("four", "10.0.0.4"),
];
const held = ["203.0.113.1", "2001:db8::1"].map((text) => ({
  address: ip(text),
  instance: "a",
  private: ip("10.0.0.1"),
  generation: 1n,
}));

test("an evacuation gives each address to a connected instance with a private address of its family", () => {
  expect(planEvacuation("a", instances, held, undefined, [])).toMatchObject({
    moves: [{ target: "four" }, { target: "six" }],
  });
});

test.each([
  ["four", "1 IPv6 addresses, but the targets have room for 0"],
  ["off", "no target is connected"],
  ["a", "its own target"],
  ["b", "there is no instance b"],
])("an evacuation to %s is impossible: %s", (target, cause) => {
  expect(planEvacuation("a", instances, held, [target], [])).toMatchObject({ message: expect.stringContaining(cause) });
});

const own = { address: ip("203.0.113.1"), instance: "a", private: ip("10.0.0.1"), generation: 1n };
const other = ip("203.0.113.2");

test.each([
  ["a drain", [], [{ ...drainingRemap, address: other, source: "four", target: "off" }]],
  ["a remap before its flip", [], [{ ...freshRemap, address: other, source: "off", target: "four" }]],
  ["a relay", [{ ...own, address: other, instance: "off", relay: "four" }], []],
])("a private address that %s uses is not free", (_what, addresses, open) => {
  expect(planEvacuation("a", instances, [own, ...addresses], ["four"], open)).toMatchObject({
    message: expect.stringContaining("room for 0"),
  });
});

test("an address can return to the private address that its drain uses, and leaves a free one to another address", () => {
  const open = [{ ...drainingRemap, address: own.address, source: "four", target: "a" }];
  const all = [instance("free", "10.0.0.5"), ...instances];
  expect(planEvacuation("a", all, [own, { ...own, address: other }], ["free", "four"], open)).toMatchObject({
    moves: [
      { address: other, target: "free" },
      { address: own.address, target: "four" },
    ],
  });
});

test("an evacuation names the instances that it left out because they drain", () => {
  const open = [{ ...drainingRemap, address: other, source: "four", target: "off" }];
  expect(planEvacuation("a", instances, [own], undefined, open)).toMatchObject({
    next: expect.stringContaining("left out because addresses are moving away from them: four"),
  });
});

test.each([
  ["is aborting", { phase: "aborting" }, 0],
  ["drains although the address has returned", { phase: "draining" }, 1],
] as const)("an address still has to move if its remap %s", (_what, change, followed) => {
  const remap = { ...freshRemap, address: own.address, source: "a", target: "off", ...change };
  expect(planEvacuation("a", instances, [own], undefined, [remap])).toMatchObject({
    moves: [{ address: own.address }],
    underWay: { length: followed },
  });
});

test.each([
  ["comes last", "completed", undefined, ["new", "four"], ["four"]],
  ["is like any other if --to names it", "completed", ["four", "new"], ["four", "new"], []],
  ["is not one whose remap was aborted", "aborted", undefined, ["four", "new"], []],
] as const)("an emptied instance %s", (_what, phase, to, targets, emptied) => {
  const recent = [{ ...freshRemap, source: "four", target: "off", phase }];
  const all = [...instances, instance("new", "10.0.0.5")];
  expect(planEvacuation("a", all, [own, { ...own, address: other }], to, [], recent)).toMatchObject({
    moves: targets.map((target) => ({ target })),
    emptied,
  });
});

test("an instance that still has an address is not emptied", () => {
  const all = [instance("a", "10.0.0.1"), { ...instance("b", "10.0.0.2"), addresses: [ip("2001:db8::2")] }];
  const recent = [{ ...freshRemap, source: "b", target: "a", phase: "completed" } as const];
  expect(planEvacuation("a", all, [own], undefined, [], recent)).toMatchObject({ emptied: [] });
});

test("an evacuation is refused while a remap of some ports keeps an address from moving", () => {
  const policy = { ...freshRemap.policy, ports: ["tcp/443"] } as const;
  const remap = { ...freshRemap, address: own.address, source: "a", target: "off", policy };
  expect(planEvacuation("a", instances, [own], undefined, [remap])).toMatchObject({ kind: "impossible" });
});

test("the view of an evacuation counts all addresses, names failures, and fits a terminal", () => {
  const move = { address: ip("203.0.113.1"), target: "b" };
  const moving = Array(200).fill({ kind: "moving", move, remap: freshRemap });
  const lines = progressLines("a", [
    ...moving,
    { kind: "waiting", move },
    { kind: "refused", move, message: "no room" },
  ]);
  expect(lines[0]).toContain("  1 waiting, 200 switching, 1 failed of 202");
  expect(JSON.stringify(lines.at(-1))).toContain("no room");
  expect(lines.length).toBeLessThan(24);
});
