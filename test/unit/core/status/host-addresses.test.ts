import { expect, it } from "vitest";
import { hostAddresses, type InstanceFacts } from "../../../../src/core/status/host-addresses.ts";
import { ip } from "../../cluster/rpc/remap-samples.ts";

const address = ip("10.0.1.100");
const mapped = { address, egress: { kind: "normal" }, follows: [] } as const;
const onLan = { ...mapped, onHost: { hostAddress: ip("10.0.1.11"), announce: "lan" } } as const;

it.each<[string, Partial<InstanceFacts>]>([
  ["held", { ordered: [onLan], onDevices: [address], standbyFor: [address] }],
  ["not-held", { ordered: [onLan] }],
  ["standby", { standbyFor: [address] }],
  ["held", { standbyFor: [address], taken: [address], onDevices: [address] }],
  ["mapped", { ordered: [mapped] }],
  ["draining", { ordered: [{ ...mapped, egress: { kind: "channel", link: 1 } }] }],
])("an instance calls an address %s (case %#)", (state, facts) => {
  expect(hostAddresses({ ordered: [], standbyFor: [], taken: [], onDevices: [], ...facts })).toEqual([
    { address, state },
  ]);
});
