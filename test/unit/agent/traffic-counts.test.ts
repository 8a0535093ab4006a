import { expect, it } from "vitest";
import { TrafficCounts } from "../../../src/agent/connections/traffic-counts.ts";
import { type ConntrackRecord, reversed } from "../../../src/core/flow/observe.ts";
import type { TrackingState } from "../../../src/core/flow/tracking-state.ts";
import { ip } from "../host/dataplane/agent-states.ts";

const key = { address: ip("10.0.1.100"), protocol: "tcp", port: 80, peer: ip("10.0.1.50"), peerPort: 7 } as const;
const original = { source: key.peer, sourcePort: key.peerPort, destination: key.address, destinationPort: key.port };
const end: ConntrackRecord = {
  ...{ event: "update", protocol: "tcp", tcpState: "TIME_WAIT", status: 6, mark: 0, id: 1 },
  ...{ original, reply: reversed(original) },
};
const counters = { original: { packets: 5, bytes: 500 }, reply: { packets: 4, bytes: 400 } };
const openedAtMs = 1_000_000;

it.each<[string, TrackingState, Partial<ConntrackRecord>, number | undefined]>([
  ["that the agent saw begin", "complete", {}, 500],
  ["that began in the middle of the connection", "complete", { isPickedUp: true }, undefined],
  ["that the agent knows to be another one", "partial", { startMs: openedAtMs }, undefined],
  ["from the last run that began with the connection", "reporting", { startMs: openedAtMs - 1 }, 500],
  ["from the last run that an earlier connection has used", "reporting", { startMs: openedAtMs - 9_000 }, undefined],
  ["from the last run that has no start time", "found", {}, undefined],
])("the bytes of an entry %s (T9)", async (_what, tracking, facts, bytesIn) => {
  const traffic = new TrafficCounts(() => [{ ...end, ...facts, counters }]);
  const counted: (number | undefined)[] = [];
  const record = { ...end, isPickedUp: facts.isPickedUp === true };
  traffic.count({ key, openedAtMs }, record, tracking, (counts) => counted.push(counts?.bytesIn));
  await traffic.finish(async () => undefined);
  expect(counted).toEqual([bytesIn]);
});
