import { describe, expect, test } from "vitest";
import type { FlowKey } from "../../../../src/core/flow/flow.ts";
import { beginSettling, renderElementChanges } from "../../../../src/host/dataplane/agent/elements.ts";
import {
  elementKeyBytes,
  flowOfElement,
  followFlows,
  muteSockets,
  writeElementKey,
} from "../../../../src/host/dataplane/agent/flow-sets.ts";
import { ip } from "./agent-states.ts";

function key(peerPort: number): FlowKey {
  return { address: ip("203.0.113.10"), protocol: "tcp", peer: ip("198.51.100.2"), peerPort, port: 80 };
}

describe("commands that change the agent's sets", () => {
  test("add flows of the same state with one change", () => {
    const flows = [key(1000), key(1001)];
    expect(followFlows(5, [])).toEqual([]);
    expect(
      followFlows(
        5,
        flows.map((key) => ({ key, state: "open" })),
      ),
    ).toEqual([{ action: "add", set: "follow_5", flows }]);
  });

  test("delete an ended flow from every set that may contain it, and add it to the closing flows", () => {
    const changes = followFlows(5, [{ key: key(1000), state: "closed" }]).map(({ action, set }) => `${action} ${set}`);
    expect(changes).toEqual(["add closing_5", "remove follow_5", "remove learnt_5", "remove half_5"]);
  });

  test.each(["198.51.100.2", "2001:db8:1::2"])("decode the key that they have encoded for %s", (peer) => {
    const flow = { ...key(1000), peer: ip(peer) };
    const bytes = new Uint8Array(4 + elementKeyBytes(flow));
    writeElementKey(flow, new DataView(bytes.buffer), 4, bytes.length - 4);
    expect(flowOfElement(flow.address, "tcp", bytes.subarray(4))).toEqual(flow);
  });

  test("have keys that can be decoded into flows", () => {
    const element = Uint8Array.of(198, 51, 100, 2, 0x03, 0xe8, 0, 0, 0, 80, 0, 0);
    expect(flowOfElement(ip("203.0.113.10"), "tcp", element)).toEqual(key(1000));
    expect(flowOfElement(ip("203.0.113.10"), "tcp", element.subarray(0, 8))).toBeUndefined();
  });

  test("mute connections that the holder has taken over, with a timeout", () => {
    const socket = (remotePort: number) => ({ remote: ip("198.51.100.2"), remotePort, localPort: 80 });
    expect(muteSockets(5, [socket(1000)])).toMatchObject({
      set: "muted_5",
      timeoutSeconds: 128,
      flows: [{ peer: "198.51.100.2", peerPort: 1000, port: 80 }],
    });
  });

  test("change the elements of several links with the same commands, and flush no set", () => {
    const placeOf = (name: string) => ({ set: "udp_settling_p2", own: ip(`10.77.0.${name.at(-1)}`) });
    const set = "inet baton udp_settling_p2";
    expect(renderElementChanges([beginSettling(5), beginSettling(6)], placeOf).split("\n")).toEqual([
      `add element ${set} { 10.77.0.5 . udp, 10.77.0.6 . udp }`,
      `delete element ${set} { 10.77.0.5 . udp, 10.77.0.6 . udp }`,
      `add element ${set} { 10.77.0.5 . udp timeout 900ms, 10.77.0.6 . udp timeout 900ms }`,
      "",
    ]);
  });
});
