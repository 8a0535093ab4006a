/** Which addresses share their chains. */
import { describe, expect, test } from "vitest";
import type { AgentAddress, AgentState, Link } from "../../../../src/core/node/state.ts";
import { groupingOf, noGrouping } from "../../../../src/host/dataplane/agent/groups.ts";
import { drainState, forms, ownOf, type Phase } from "../../../support/drain-states.ts";
import { host } from "./agent-states.ts";

describe.each(forms)("the groups of addresses %s", (form) => {
  /** The number of each address's group after the last of these states. */
  const numbersAfter = (...history: AgentState[]) => {
    const { groupOf } = history.reduce((before, state) => groupingOf(state, host, before), noGrouping);
    return [1, 2, 3].map((id) => groupOf.get(ownOf(form, id))?.number);
  };
  const stateOf = (...phases: Phase[]): AgentState => drainState(form, phases);
  const all = (phase: Phase): AgentState => stateOf(phase, phase, phase);
  const withSecond = (state: AgentState, address: Partial<AgentAddress>, link: Partial<Link> = {}): AgentState => ({
    ...state,
    addresses: state.addresses.map((one, index) => (index === 1 ? { ...one, ...address } : one)),
    links: state.links.map((one, index) => (index === 1 ? { ...one, ...link } : one)),
  });

  test.each<[string, Partial<AgentAddress>, Partial<Link>]>([
    ["phase", { holdOpens: true }, {}],
    ["size of packets", { packetSize: 1_400 }, {}],
    ["share", { share: { percent: 10, source: "vm-a" } }, {}],
    ["peer", {}, { peer: "vm-c" }],
    ["kind of channel", {}, { kind: "vxlan" }],
    ["way of replies", {}, { returnPath: "direct" }],
  ])("part an address with another %s (D46)", (_, address, link) => {
    expect(numbersAfter(withSecond(all("draining"), address, link))).toEqual([1, 2, 1]);
  });

  test("part generations only at an owner, whose connection marks have them (D46)", () => {
    expect(numbersAfter(withSecond(all("draining"), { generation: 8n }))).toEqual([1, 1, 1]);
    expect(numbersAfter(withSecond(all("switched"), { generation: 8n }))).toEqual([1, 2, 1]);
  });

  test("keep their number when all members change together (D47)", () => {
    expect(numbersAfter(all("following"), all("draining"))).toEqual([1, 1, 1]);
  });

  test("keep their number when a member goes ahead, and take the others when they follow (D47)", () => {
    const history = [all("following"), stateOf("draining", "following", "following")];
    expect(numbersAfter(...history)).toEqual([2, 1, 1]);
    expect(numbersAfter(...history, all("draining"))).toEqual([2, 2, 2]);
  });

  test("get a new number if their members come from several, so that no packet meets another group's old rules (D49)", () => {
    expect(numbersAfter(stateOf("following", "draining", "draining"), all("dropping"))).toEqual([3, 3, 3]);
  });
});
