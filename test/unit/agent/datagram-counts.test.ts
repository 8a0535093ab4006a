import { describe, expect, it } from "vitest";
import { DatagramCounts } from "../../../src/agent/connections/datagram-counts.ts";
import { FoundDirections } from "../../../src/agent/connections/found-directions.ts";
import { type ConntrackRecord, reversed } from "../../../src/core/flow/observe.ts";
import { keyOf } from "../../support/flows.ts";

const key = { ...keyOf(5_061), protocol: "udp" } as const;
const inward = { source: key.peer, sourcePort: key.peerPort, destination: key.address, destinationPort: key.port };

/** Without `bytes`, the entry has no counters. Its replies have 1 byte. */
function entry(id: number, bytes?: number, original = inward): ConntrackRecord {
  const counters =
    bytes === undefined ? undefined : { original: { packets: 1, bytes }, reply: { packets: 1, bytes: 1 } };
  return { event: "destroy", protocol: "udp", original, reply: reversed(original), status: 6, mark: 0, id, counters };
}

function start() {
  const kernel = { entry: undefined as ConntrackRecord | undefined, steadyMs: 10 };
  const counts = new DatagramCounts(
    () => kernel.entry,
    () => kernel.steadyMs,
  );
  counts.setComplete(true);
  /** Ends a flow that began at 20 ms, and returns its bytes from the peer. */
  const end = async (readEvents: () => void = () => undefined): Promise<number | undefined> => {
    const found: (number | undefined)[] = [];
    counts.count(key, 20, (traffic) => found.push(traffic?.bytesIn));
    await counts.finish(async () => readEvents());
    expect(found).toHaveLength(1);
    return found[0];
  };
  return { kernel, counts, end };
}

describe("the bytes of a UDP flow that does not end with its entry (T9)", () => {
  it("are the sum of its entries, whoever has sent the first datagram of each", async () => {
    const { kernel, counts, end } = start();
    counts.onRemoved(key, entry(1, 1_000), true);
    counts.onRemoved(key, entry(2, 77, reversed(inward)), true);
    kernel.entry = entry(3, 200);
    expect(await end()).toBe(1_201);
  });

  it("count an entry once that is removed while the agent reads it", async () => {
    const { kernel, counts, end } = start();
    kernel.entry = entry(1, 200);
    expect(await end(() => counts.onRemoved(key, entry(1, 300), false))).toBe(300);
  });

  it("lack what an earlier flow has sent through the same entry", async () => {
    const { kernel, counts, end } = start();
    kernel.entry = entry(1, 200);
    expect(await end()).toBe(200);
    kernel.entry = entry(1, 250);
    expect(await end()).toBe(50);
    counts.onRemoved(key, entry(1, 250), false);
    expect(counts.has(key)).toBe(false);
  });

  it("are absent without an entry, after one without counters, and after missed events", async () => {
    const { kernel, counts, end } = start();
    expect(await end()).toBeUndefined();
    counts.onRemoved(key, entry(1), true);
    kernel.entry = entry(2, 200);
    expect(await end()).toBeUndefined();
    kernel.entry = entry(3, 200);
    kernel.steadyMs = 30;
    counts.setComplete(true);
    expect(await end()).toBeUndefined();
  });
});

it("a found flow has the direction of its entry for UDP, and of a listener for TCP (T14)", () => {
  const directions = new FoundDirections({
    entryOf: () => entry(1, 1, reversed(inward)),
    listenerPorts: () => new Set([443]),
    steadyMs: () => 0,
  });
  const keys = [key, keyOf(1), { ...keyOf(1), port: 40_000 }];
  expect(keys.map((each) => directions.of(each))).toEqual(["out", "in", undefined]);
});
