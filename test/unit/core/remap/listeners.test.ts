import { expect, it } from "vitest";
import { defaultUdpPolicy } from "../../../../src/core/api/udp-policy.ts";
import { silentFlowRemarks } from "../../../../src/core/remap/listeners.ts";
import type { RemapRecord } from "../../../../src/core/remap/record.ts";
import type { World } from "../../../../src/core/remap/world.ts";

const listeners = ["udp/53", "udp/68", "udp/5060", "tcp/80"].map((port) => ({ port, address: "0.0.0.0" }));
const world = { agents: new Map([["vm-a", { status: { listeners } }]]) } as unknown as World;
const route = { address: "203.0.113.10", source: "vm-a", sourcePrivate: "10.77.0.11", target: "vm-b" };
const remarks = (policy: object): string[] =>
  silentFlowRemarks({ ...route, policy } as RemapRecord, ["udp/53", "udp/5060", "udp/40000", "tcp/80"], world);

it("the preview names the UDP servers whose silent flows the kernel may forget", () => {
  expect(remarks({ follow: true })).toEqual([expect.stringContaining("a flow of udp/5060 after 30 s")]);
});

it("the preview omits silent flows that the policy would not keep", () => {
  expect(remarks({ follow: false })).toEqual([]);
  expect(remarks({ follow: true, udp: { ...defaultUdpPolicy, idleMs: 30_000 } })).toEqual([]);
});
