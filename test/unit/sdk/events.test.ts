/** The parts of `baton/events` that need no server. */
import type { JsMsg } from "nats";
import { expect, it } from "vitest";
import { encodeFlowEventBatch } from "../../../src/cluster/rpc/codec/flow-event-codec.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { FlowEvent, FlowEventBatch } from "../../../src/core/flow/events.ts";
import { retryDelayMs } from "../../../src/sdk/events/attempt.ts";
import { flowTopic } from "../../../src/sdk/events/topics.ts";

it("the delay after a failure doubles from a second to a minute", () => {
  expect([1, 2, 3, 7, 5_000].map(retryDelayMs)).toEqual([1_000, 2_000, 4_000, 60_000, 60_000]);
});

const address = "203.0.113.10" as IpAddress;
const key = { address, protocol: "tcp", peer: "198.51.100.7" as IpAddress, peerPort: 40_000, port: 443 } as const;
const rows = [{ key, state: "open", openedAtMs: 1_700_000_000_000, generation: 3n }] as const;

it.each<FlowEvent>([
  { kind: "changes", rows, coalesced: [] },
  { kind: "snapshot-page", snapshot: 2n, rows },
  { kind: "snapshot-begin", snapshot: 2n, addresses: [address], places: [] },
  { kind: "digest", flows: 1, keyXor: 2n ** 63n },
])("JSON.stringify writes a message $kind of flows(), with rows as a list and each bigint as a string", (body) => {
  const batch: FlowEventBatch = { instance: "vm-a", boot: "ab".repeat(16), shard: 1, sequence: 7n, body };
  const [message] = flowTopic().eventsOf({ data: encodeFlowEventBatch(batch) } as JsMsg);
  const expected = JSON.stringify(batch, (_name, value) => (typeof value === "bigint" ? String(value) : value));
  expect(JSON.parse(JSON.stringify(message))).toEqual(JSON.parse(expected));
  expect(message?.sequence).toBe(7n);
});
