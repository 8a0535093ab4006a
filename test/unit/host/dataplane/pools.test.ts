/** Which addresses share their sets. */
import { describe, expect, test } from "vitest";
import { counterName, setName } from "../../../../src/host/dataplane/nft/names.ts";
import { type Member, Pools } from "../../../../src/host/dataplane/nft/pools.ts";
import { ip } from "./agent-states.ts";

const followed = (id: number, change: Partial<Member> = {}): Member => ({
  kind: "follow",
  own: ip(`10.77.${id >> 8}.${id & 0xff}`),
  id,
  peer: "vm-a",
  ...change,
});
const [first, second, third] = [followed(1), followed(2), followed(3)];
const numbers = (pools: Pools, ...members: Member[]) => members.map((member) => pools.poolOf(member)?.number);

describe("pools (D46)", () => {
  test("take the members of one kind, family and peer, whenever they come", () => {
    const apart = [followed(4, { peer: "vm-c" }), followed(5, { own: ip("fd77::5") }), followed(1, { kind: "link" })];
    const pools = new Pools().with([first]).with([second, first, ...apart]);
    expect(numbers(pools, first, second, ...apart)).toEqual([1, 1, 2, 3, 4]);
  });

  test("keep apart two links of one address, because their keys would be equal", () => {
    const again = followed(9, { own: first.own });
    expect(numbers(new Pools().with([first, again]), first, again)).toEqual([1, 2]);
  });

  test("begin the keys of a member with another address if it names one", () => {
    const onward = followed(1, { kind: "onward", key: ip("10.77.0.11") });
    const pools = new Pools().with([onward]).with([onward]);
    expect(pools.placeOf(counterName("left", 1))).toEqual({ set: "left_packets_p1", own: "10.77.0.11" });
  });

  test("find the set and the address for a name of a link or an address", () => {
    const address: Member = { kind: "shared", own: ip("fd77::5"), id: 0 };
    const pools = new Pools().with([first, followed(1, { kind: "link" }), address]);
    expect(pools.placeOf(setName.ofLink("udp", 1))).toEqual({ set: "udp_p1", own: first.own });
    expect(pools.placeOf(setName.ofLink("udp_learnt", 1))).toEqual({ set: "udp_learnt_p1", own: first.own });
    expect(pools.placeOf(counterName("passed_back", 1))).toEqual({ set: "passed_back_packets_p2", own: first.own });
    expect(pools.placeOf(setName.ofAddress("own_open", address.own))).toEqual({ set: "own_open_p3", own: address.own });
    expect(pools.placeOf(setName.ofLink("follow", 2))).toBeUndefined();
  });

  test("go with their last member, and their number is not used again", () => {
    const empty = new Pools().with([first]).with([]);
    expect(empty.all).toEqual([]);
    expect(numbers(empty.with([first]), first)).toEqual([2]);
  });
});

describe("what a member leaves behind (D48)", () => {
  test("is out of reach when its address returns, with the same link or another", () => {
    const left = new Pools().with([first, second]).with([second]);
    for (const back of [first, followed(7, { own: first.own })])
      expect(numbers(left.with([back, second, third]), back, second, third)).toEqual([2, 1, 1]);
  });

  test("is out of reach if the link's id passes to another address at once", () => {
    const heir = followed(1, { own: third.own });
    const pools = new Pools().with([first, second]).with([heir, second]);
    expect(pools.placeOf(setName.ofLink("follow", 1))?.own).toBe(third.own);
    expect(pools.poolOf(first)).toBeUndefined();
  });

  test("is unknown to the next process, so an inherited pool takes no new member", () => {
    const inherited = new Pools([{ number: 6, kind: "follow", family: 4, members: new Map([[second.own, 2]]) }]);
    expect(numbers(inherited.with([first, second]), first, second)).toEqual([7, 6]);
  });

  test("is bounded, because a pool closes after 4,096 members", () => {
    const passing = Array.from({ length: 4_095 }, (_, index) => followed(10 + index));
    const full = new Pools().with([first, ...passing]).with([first]);
    expect(numbers(full.with([first, second]), first, second)).toEqual([1, 2]);
  });

  test("is not counted for a state that the kernel has refused", () => {
    const pools = new Pools().with([first]);
    pools.with([first, second]);
    expect(numbers(pools.with([first, second]), second)).toEqual([1]);
  });
});
