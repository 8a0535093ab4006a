import { describe, expect, it } from "vitest";
import {
  memberFromProto,
  memberToProto,
  shardFromProto,
  shardToProto,
} from "../../../../src/cluster/rpc/codec/cluster-codec.ts";
import {
  addressFromProto,
  addressToProto,
  gatewayFromProto,
  gatewayToProto,
  instanceFromProto,
  instanceToProto,
} from "../../../../src/cluster/rpc/codec/inventory-codec.ts";
import { policyToProto, readPolicy } from "../../../../src/cluster/rpc/codec/policy-codec.ts";
import { defaultPolicy } from "../../../../src/core/api/policy.ts";
import type { AddressView, GatewayView, InstanceView, MemberView, ShardView } from "../../../../src/core/api/views.ts";
import { ip } from "./remap-samples.ts";

const address: AddressView = {
  address: ip("203.0.113.10"),
  instance: "vm-a",
  private: ip("10.77.0.11"),
  generation: 1n,
};
const instance: InstanceView = {
  name: "vm-a",
  privateAddresses: [ip("10.77.0.11")],
  addresses: [ip("203.0.113.10")],
  connected: true,
  version: "0.1.0",
};
const gateway: GatewayView = { name: "gw1", connected: false, lastSeenMs: 5, version: "0.1.0", current: true };
const member: MemberView = {
  name: "tracker1",
  roles: ["tracker"],
  address: "10.77.0.31:7946",
  state: "alive",
  load: 0.5,
};
const shard: ShardView = {
  shard: 0,
  primary: "tracker1",
  epoch: 1n,
  lag: 0,
  flows: 12,
  complete: true,
  state: "serving",
  pinned: false,
};

describe("the inventory on the wire", () => {
  it("is the same after encoding and decoding", () => {
    for (const view of [address, { ...address, remap: "r1" }])
      expect(addressFromProto(addressToProto(view))).toEqual({ ok: true, value: view });
    for (const view of [instance, { ...instance, lastSeenMs: 7 }])
      expect(instanceFromProto(instanceToProto(view))).toEqual({ ok: true, value: view });
    expect(gatewayFromProto(gatewayToProto(gateway))).toEqual({ ok: true, value: gateway });
  });
});

describe("the cluster on the wire", () => {
  it("is the same after encoding and decoding", () => {
    expect(memberFromProto(memberToProto(member))).toEqual({ ok: true, value: member });
    for (const view of [shard, { ...shard, standby: "tracker2" }])
      expect(shardFromProto(shardToProto(view))).toEqual({ ok: true, value: view });
  });

  it('reads a readiness that only a later version knows as "closed" (M15)', () => {
    expect(memberFromProto({ ...memberToProto(member), hosting: "later" })).toEqual({
      ok: true,
      value: { ...member, hosting: "closed" },
    });
  });

  it("is refused with an invalid load", () => {
    expect(memberFromProto(memberToProto({ ...member, load: Number.NaN }))).toMatchObject({ ok: false });
    expect(memberFromProto(memberToProto({ ...member, load: 1.5 }))).toMatchObject({ ok: false });
  });
});

it("answers keep new forms of checks out of the field that version 0.3.0 reads", () => {
  const checks = ["https:443/", "tcp:80", "http://www.example.com:80/"];
  const ofAddress = addressToProto({ ...address, checks });
  const ofPolicy = policyToProto({ ...defaultPolicy, checks });
  expect([ofAddress.checks, ofPolicy.checks]).toEqual([["tcp:80"], ["tcp:80"]]);
  expect(addressFromProto(ofAddress)).toMatchObject({ value: { checks } });
  expect(readPolicy(ofPolicy).checks).toEqual(checks);
});
