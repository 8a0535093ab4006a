import { describe, expect, test } from "vitest";
import { checkAgentState } from "../../../../src/host/dataplane/agent/agent-check.ts";
import { agentState, follow, ip, plain, sourceLink, states, targetLink } from "./agent-states.ts";

describe("checkAgentState", () => {
  test.each(Object.entries(states))("accepts the state %s", (_name, state) => {
    expect(checkAgentState(state)).toBeUndefined();
  });

  test("rejects a direct link without the peer's link-layer address", () => {
    const state = agentState([], [{ ...targetLink, peerLinkAddress: "" }]);
    expect(checkAgentState(state)).toMatchObject({ code: "CHANNEL_UNAVAILABLE" });
  });

  test.each([
    ["a duplicate link", agentState([], [targetLink, targetLink])],
    ["a follow without its link", agentState([{ ...plain, private: ip("10.77.0.12"), follows: [follow] }], [])],
    [
      "a follow through the owner's end of a link",
      agentState([{ ...plain, private: ip("10.77.0.11"), follows: [follow] }], [sourceLink]),
    ],
    [
      "an egress through a missing link",
      agentState([{ ...plain, private: ip("10.77.0.11"), egress: { kind: "channel", link: 9 } }], [sourceLink]),
    ],
    [
      "an egress into the channel of a link with direct return",
      agentState(
        [{ ...plain, private: ip("10.77.0.11"), egress: { kind: "channel", link: 5 } }],
        [{ ...sourceLink, returnPath: "direct" }],
      ),
    ],
    [
      "two public addresses with the same private address",
      agentState(
        [
          { ...plain, private: ip("10.77.0.11") },
          { ...plain, address: ip("203.0.113.11"), private: ip("10.77.0.11") },
        ],
        [],
      ),
    ],
    ["addresses without fabric prefixes", { ...states.steady, fabric: [] }],
    ["a probe source within the fabric", { ...states.steady, probeSource: ip("10.77.0.200") }],
  ])("rejects %s", (_what, state) => {
    expect(checkAgentState(state)).toMatchObject({ code: "INVALID_ARGUMENT" });
  });
});
