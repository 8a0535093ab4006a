import { expect, it } from "vitest";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import { asIfPrepared, lacksAll, objectionTo } from "../../../src/floating/handover/verdict.ts";
import type { Service } from "../../../src/floating/planned/drain-request.ts";
import type { PeerReadiness } from "../../../src/floating/planned/readiness.ts";

const [first, second, peer] = ["10.0.1.100", "10.0.1.101", "10.0.1.12"] as [IpAddress, IpAddress, IpAddress];
const serviceAt = (address: IpAddress): Service => ({ address, protocol: "tcp", port: 443 });
const ready = {
  hasHeard: true,
  isPrepared: true,
  wantsToDrain: false,
  goesFirst: false,
  isOlder: false,
  late: [],
  leftOut: [],
  unanswered: [],
};
const answer = (address: IpAddress, lacks: boolean): PeerReadiness => ({
  ...ready,
  address,
  peer,
  missing: lacks ? [serviceAt(address)] : [],
});

it.each([true, false])("a peer lacks all services only if it also lacks those of a second address: %s", (lacks) => {
  const peers = [answer(first, true), answer(second, lacks)] as const;
  expect(lacksAll({ isPrepared: true, peers }, peers[0], [first, second].map(serviceAt))).toBe(lacks);
});

it("waits longer for test packets if the peer was healthy when the drain began", () => {
  const peers = [{ ...answer(first, false), trouble: { found: "no test packets", next: "" } }];
  const patienceMs = (wasHealthy: boolean) =>
    objectionTo({ isPrepared: false, peers }, () => true, wasHealthy)?.patienceMs;
  expect([false, true].map(patienceMs)).toEqual([3_000, 30_000]);
});

it.each([
  ["waits for a peer's first answer", 0, 1_000, true],
  ["passes a peer that answers only in a drain", 0, 7_000, false],
  ["waits for the rest of a peer's answers", 443, 7_000, true],
])("a dry run %s (Z24)", (_, port, waitedMs, objects) => {
  const peers = [{ ...answer(first, false), isPrepared: false, unanswered: [{ ...serviceAt(first), port }] }];
  expect(objectionTo(asIfPrepared({ isPrepared: false, peers }, waitedMs), () => true) !== undefined).toBe(objects);
});
