/** How a leader reacts to changes in the store that it did not write itself. */

import pino from "pino";
import { beforeEach, describe, expect, it } from "vitest";
import { encodeEpoch, epochKey } from "../../../src/cluster/bus/epoch-record.ts";
import { type LeaderOptions, takeOver } from "../../../src/coordinator/leader.ts";
import { Mirror } from "../../../src/coordinator/store/mirror.ts";
import { encodeEntry, leaseKey, remapKey } from "../../../src/coordinator/store/stored.ts";
import type { LayoutMap } from "../../../src/core/flow/layout.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { ip, prefix } from "../../support/fake-cluster.ts";

const process = "p1";
const lease = encodeEntry({ leader: "c1", endpoint: "e", process, beat: 0, released: false }, process);

const address = ip("203.0.113.10");
const holders = Array.from({ length: 8 }, () => ({ primary: { name: "t1", endpoint: "t1:1" } }));
const epoch = (number: bigint, buckets: number): Uint8Array =>
  encodeEpoch({ epoch: number, holders, layouts: new Map([[address, { buckets, generation: 1 }]]) }, "w");

describe("a leader", () => {
  let mirror: Mirror;
  let resigned: string[];
  let layouts: () => LayoutMap;

  beforeEach(async () => {
    mirror = new Mirror(systemClock);
    resigned = [];
    mirror.apply({ key: leaseKey(3n), value: lease, revision: 1 });
    mirror.apply({ key: epochKey(1n), value: epoch(1n, 4), revision: 1 });
    mirror.noteComplete();
    const end = new AbortController();
    const term = {
      term: 3n,
      lease: process,
      signal: end.signal,
      held: () => true,
      resign: (reason: string) => {
        resigned.push(reason);
        end.abort(new Error(reason));
      },
    };
    const options = {
      name: "c1",
      process,
      shards: 8,
      mirror,
      bucket: { create: async () => ({ kind: "created" }) },
      onWrite: () => undefined,
      projection: { fabric: [prefix("10.77.0.0/24")], publicPrefixes: [], probeSource: ip("192.0.2.1") },
      bounds: { preparingMs: 1, armingMs: 1 },
      clock: { ...systemClock, nowMs: () => 0, monotonicMs: () => 0 },
      events: { remapChanged: () => undefined, takenOver: () => undefined },
      log: pino({ level: "silent" }),
    };
    const { cluster } = await takeOver(term, options as unknown as LeaderOptions);
    layouts = () => cluster.layouts;
  });

  it("reads the store again when a write of an earlier leader arrives late (R13)", () => {
    mirror.apply({ key: remapKey("r1", 1), value: encodeEntry({}, "p0 2"), revision: 2 });
    expect(resigned).toEqual(["remap.r1.1 was written by an earlier leader; reading the store again"]);
    mirror.apply({ key: remapKey("r2", 1), value: encodeEntry({}, "p0 2"), revision: 3 });
    expect(resigned).toHaveLength(1);
  });

  it("reads bucket layouts from the same watch as its lease, and never returns to an older layout (K5)", () => {
    expect(layouts().get(address)).toMatchObject({ buckets: 4 });
    mirror.apply({ key: epochKey(3n), value: epoch(3n, 2), revision: 2 });
    mirror.apply({ key: epochKey(2n), value: epoch(2n, 8), revision: 3 });
    mirror.apply({ key: epochKey(4n), value: Buffer.from("{"), revision: 4 });
    mirror.apply({ key: epochKey(1n), revision: 5 });
    expect(layouts().get(address)).toMatchObject({ buckets: 2 });
  });

  it("ignores its own writes, lease renewals and removed keys", () => {
    mirror.apply({ key: remapKey("r1", 1), value: encodeEntry({}, `${process} 3`), revision: 2 });
    mirror.apply({ key: leaseKey(2n), value: encodeEntry({}, "p0"), revision: 3 });
    mirror.apply({ key: remapKey("r0", 1), revision: 4 });
    expect(resigned).toEqual([]);
  });
});
