import { expect, it } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { stillNeeded, union } from "../../../src/floating/draining.ts";
import { numberPeers } from "../../../src/floating/peer-numbers.ts";

const at = (host: number) => `10.0.1.${host}` as IpAddress;
const [address, busy, idle] = [at(100), at(1), at(2)];
const served = [{ address, peers: [busy, idle] }];

it.each([
  ["holder", false, [busy]],
  ["draining", false, [busy]],
  ["idle", true, [busy]],
  ["idle", false, []],
] as const)("a host with the role %s (still addressed: %s) keeps the removed peers %j", (role, isAddressed, peers) => {
  const isActive = (_: IpAddress, peer: IpAddress) => peer === busy;
  const usage = { roleOf: () => role, isStillAddressed: () => isAddressed, isActive };
  expect(stillNeeded([{ address, peers: [] }], served, usage)).toEqual([{ address, peers }]);
  expect(stillNeeded([], served, usage)).toEqual(peers.length > 0 ? served : []);
});

it("an entry takes its new settings while a removed peer drains", () => {
  expect(union([{ address, peers: [busy], return: "direct" }], served)).toEqual([{ ...served[0], return: "direct" }]);
});

it("a new peer waits for a free number, and is asked last", () => {
  const peers = Array.from({ length: 64 }, (_, host) => at(host));
  const full = numberPeers(peers, new Map());
  expect(numberPeers([at(99), ...peers], full)).toEqual(full);
  expect([...numberPeers([at(99), at(5)], full)].flat()).toEqual([at(5), 5, at(99), 0]);
});
