import { describe, expect, test } from "vitest";
import {
  type AgentAbilities,
  addressFaults,
  withinFabric,
} from "../../../../src/host/dataplane/agent/address-faults.ts";
import { agentState, host, ip, plain, states, targetLink } from "./agent-states.ts";

const abilities: AgentAbilities = { ...host, channels: ["direct", "vxlan"], failureOf: () => undefined };
const sound = { ...plain, private: ip("10.77.0.11") };
const other = ip("203.0.113.11");

describe("the faults of an agent's addresses (D39)", () => {
  test.each(Object.entries(states))("are none in the state %s", (_name, state) => {
    expect(addressFaults(state, abilities)).toEqual([]);
    expect(withinFabric(state)).toBe(state);
  });

  test("name only the address whose private address no device has, and name it once", () => {
    const own = ip("10.77.0.99");
    const state = agentState(
      [sound, { ...plain, address: other, private: own }],
      [{ ...targetLink, localPrivate: own }],
    );
    expect(addressFaults(state, abilities)).toMatchObject([{ code: "UNKNOWN_PRIVATE", address: other }]);
  });

  test("name the address of a channel that the kernel does not support", () => {
    expect(addressFaults(states.targetArmedByVxlan, { ...abilities, channels: ["direct"] })).toEqual([
      { code: "CHANNEL_UNAVAILABLE", message: expect.stringContaining("vxlan"), address: plain.address },
    ]);
  });

  test("name the link that the kernel has refused while the target does not know its address", () => {
    const failure = { code: "NODE_FAILED", message: "refused" } as const;
    const faults = addressFaults(states.targetPreparing, { ...abilities, failureOf: () => failure });
    expect(faults).toEqual([{ ...failure, link: targetLink.id }]);
  });

  test("name an address of a family that the fabric lacks, which is left out", () => {
    const stray = { ...plain, address: ip("2001:db8:f::10"), private: ip("fd77::11") };
    const state = agentState([sound, stray], [{ ...targetLink, localPrivate: stray.private }]);
    expect(addressFaults(state, abilities)).toMatchObject([{ code: "INVALID_ARGUMENT", address: stray.address }]);
    expect(withinFabric(state)).toEqual(agentState([sound], []));
  });
});
