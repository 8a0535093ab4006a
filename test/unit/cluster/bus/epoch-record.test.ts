/** Epoch records: what an operator may write by hand, and which records are ignored (SPEC H7). */

import { describe, expect, test } from "vitest";
import { EpochMirror } from "../../../../src/cluster/bus/epoch-mirror.ts";
import {
  decodeEpoch,
  encodeEpoch,
  epochKey,
  epochOfKey,
  epochRecordBytesMax,
} from "../../../../src/cluster/bus/epoch-record.ts";
import type { Assignment } from "../../../../src/core/placement/assignment.ts";
import { earlierEpochsMax } from "../../../../src/core/placement/epoch-log.ts";
import { assignShards } from "../../../../src/core/placement/next-assignment.ts";
import { MemoryEpochLog } from "../../../support/memory-epoch-log.ts";

const members = [
  { name: "tracker1", endpoint: "10.77.0.31:7410" },
  { name: "tracker2", endpoint: "unix:/run/baton/tracker2" },
];
const byHand = {
  epoch: 2,
  members,
  shards: [
    { primary: "tracker1", standby: "tracker2" },
    { primary: "tracker2", pinned: true },
  ],
};
const bytes = (value: unknown): Uint8Array => Buffer.from(typeof value === "string" ? value : JSON.stringify(value));
const read = (value: unknown, epoch = 2n, shards = 2) => decodeEpoch(epoch, bytes(value), shards);
const message = (value: unknown, epoch = 2n, shards = 2): string => {
  const decoded = read(value, epoch, shards);
  return decoded.ok ? "" : decoded.error;
};

describe("an epoch record", () => {
  const [tracker1, tracker2] = members;

  test("may be written by hand and contain unknown keys", () => {
    expect(read({ ...byHand, why: "maintenance" })).toEqual({
      ok: true,
      value: {
        epoch: 2n,
        holders: [
          { primary: tracker1, standby: tracker2 },
          { primary: tracker2, pinned: true },
        ],
      },
    });
  });

  test("is unchanged after encoding and decoding", () => {
    const assignment = assignShards(7n, 32, members);
    expect(decodeEpoch(7n, encodeEpoch(assignment, "w"), 32)).toEqual({ ok: true, value: assignment });
  });

  test("can give addresses several buckets", () => {
    const buckets = { "203.0.113.10": { buckets: 2, generation: 3, before: 1 } };
    const layouts = new Map([["203.0.113.10", { buckets: 2, generation: 3, before: 1 }]]);
    const decoded = read({ ...byHand, buckets });
    expect(decoded).toMatchObject({ ok: true, value: { layouts } });
    if (decoded.ok) expect(decodeEpoch(2n, encodeEpoch(decoded.value, "w"), 2)).toEqual(decoded);
  });

  test("keeps the layouts of the previous epoch if it omits them or contains older ones (K5)", () => {
    const mirror = new EpochMirror({ shards: 2, onMalformed: () => undefined });
    const [one, two] = ["203.0.113.10", "203.0.113.11"];
    const moving = { buckets: 2, generation: 3, before: 1 };
    const settled = { buckets: 2, generation: 3 };
    const take = (epoch: number, buckets?: object) =>
      mirror.apply(epochKey(BigInt(epoch)), bytes({ ...byHand, epoch, ...(buckets && { buckets }) }));
    const layouts = () => Object.fromEntries(mirror.current?.layouts ?? []);
    take(2, { [one]: moving, [two]: settled });
    take(3);
    expect(layouts()).toEqual({ [one]: moving, [two]: settled });
    take(4, { [one]: settled, [two]: { buckets: 1, generation: 2 } });
    expect(layouts()).toEqual({ [one]: settled, [two]: settled });
    take(5, { [one]: moving });
    expect(layouts()).toEqual({ [one]: settled, [two]: settled });
    expect(mirror.earlier).toHaveLength(3);
  });

  test("that changes buckets without stating the previous number is refused, unless the previous epoch is unknown (K5)", () => {
    const reported: string[] = [];
    const mirror = new EpochMirror({ shards: 2, onMalformed: (key, why) => reported.push(`${key} ${why}`) });
    const take = (epoch: number, layout: object) =>
      mirror.apply(epochKey(BigInt(epoch)), bytes({ ...byHand, epoch, buckets: { "203.0.113.10": layout } }));
    take(2, { buckets: 2, generation: 3 });
    expect(mirror.current?.epoch).toBe(2n);
    take(3, { buckets: 1, generation: 4 });
    take(4, { buckets: 1, generation: 4 });
    expect(mirror.current?.epoch).toBe(2n);
    expect(reported).toEqual(
      [3, 4].map((n) => `epoch.${n} buckets.203.0.113.10.before: expected 2, as in epoch 2, found none`),
    );
    take(5, { buckets: 1, generation: 4, before: 2 });
    take(6, { buckets: 1, generation: 4 });
    expect(mirror.current?.epoch).toBe(6n);
    take(9, { buckets: 2, generation: 5 });
    expect(mirror.current?.epoch).toBe(9n);
  });

  test.each<[string, unknown, string]>([
    [
      "with buckets of an invalid address",
      { ...byHand, buckets: { x: { buckets: 1, generation: 1 } } },
      "canonical form",
    ],
    [
      "with an address that is not in its canonical form",
      { ...byHand, buckets: { "2001:DB8::1": { buckets: 1, generation: 1 } } },
      "canonical form",
    ],
    [
      "with more buckets than shards",
      { ...byHand, buckets: { "203.0.113.10": { buckets: 3, generation: 1 } } },
      "buckets.203.0.113.10: expected at most 2",
    ],
    [
      "with zero previous buckets",
      { ...byHand, buckets: { "203.0.113.10": { buckets: 2, generation: 1, before: 0 } } },
      "buckets.203.0.113.10.before",
    ],
    [
      "with a layout without a generation",
      { ...byHand, buckets: { "203.0.113.10": { buckets: 2 } } },
      "buckets.203.0.113.10.generation",
    ],
    ["that is not JSON", "{", "not JSON"],
    ["with another number than its key", { ...byHand, epoch: 3 }, "epoch: expected 2"],
    ["without members", { ...byHand, members: [] }, "members"],
    ["with two members of the same name", { ...byHand, members: [members[0], members[0]] }, "same name"],
    [
      "with two members at the same endpoint",
      { ...byHand, members: [members[0], { ...members[0], name: "x" }] },
      "same endpoint",
    ],
    ["with an invalid endpoint", { ...byHand, members: [{ name: "tracker1", endpoint: "x" }] }, "members.0.endpoint"],
    [
      "with an unknown member as primary",
      { ...byHand, shards: [{ primary: "x" }, { primary: "tracker1" }] },
      "shards.0.primary: x",
    ],
    [
      "with the same member as primary and standby",
      { ...byHand, shards: [byHand.shards[0], { primary: "tracker1", standby: "tracker1" }] },
      "same member",
    ],
    ["for another number of shards", { ...byHand, shards: [byHand.shards[0]] }, "expected 2 entries, found 1"],
    ["that is too large", " ".repeat(epochRecordBytesMax + 1), "bytes"],
    ["that is a list", [], "the record"],
  ])("%s is refused with the place and the reason", (_, value, reason) => {
    expect(message(value)).toContain(reason);
  });

  test("has a key with a whole number of at least 1", () => {
    expect(epochOfKey(epochKey(12n))).toBe(12n);
    expect(["epoch.0", "epoch.01", "epoch.x", "epoch.1.2", "epoch.9999999999999999"].map(epochOfKey)).toEqual(
      Array(5).fill(undefined),
    );
  });
});

describe("the copy of the epoch records", () => {
  const reported: string[] = [];
  const mirror = (remembered?: Assignment) =>
    new EpochMirror({ shards: 2, onMalformed: (key, reason) => reported.push(`${key} ${reason}`), remembered });
  const of = (epoch: bigint) => ({ ...assignShards(epoch, 2, members), epoch });
  const apply = (to: EpochMirror, epoch: bigint) => to.apply(epochKey(epoch), encodeEpoch(of(epoch), "w"));

  test("uses the record with the highest number, whatever their order, and keeps some earlier ones", () => {
    const it = mirror();
    for (const epoch of [3n, 1n, 2n]) apply(it, epoch);
    expect(it.current?.epoch).toBe(3n);
    expect(it.earlier.map(({ epoch }) => epoch)).toEqual([2n, 1n]);
    for (let epoch = 4n; epoch < 30n; epoch++) apply(it, epoch);
    expect(it.earlier).toHaveLength(earlierEpochsMax);
  });

  test("reports each invalid record once, and never uses it", () => {
    reported.length = 0;
    const it = mirror();
    apply(it, 1n);
    for (let times = 0; times < 2; times++) it.apply("epoch.2", bytes("nonsense"));
    it.apply("epoch.0", bytes("nonsense"));
    expect(it.current?.epoch).toBe(1n);
    expect(it.highest).toBe(2n);
    expect(reported).toEqual(["epoch.2 not JSON", expect.stringContaining("epoch.0 expected a key")]);
  });

  test("keeps an epoch that the store has lost", () => {
    const it = mirror(of(5n));
    apply(it, 3n);
    expect(it.current?.epoch).toBe(5n);
  });

  test("reports each change once to a follower, and only the newest of several", async () => {
    const it = mirror();
    const signal = AbortSignal.timeout(10_000);
    const changes = it.changes(signal);
    apply(it, 1n);
    apply(it, 2n);
    expect((await changes.next()).value.epoch).toBe(2n);
    const next = changes.next();
    apply(it, 2n);
    apply(it, 3n);
    expect((await next).value.epoch).toBe(3n);
  });
});

describe("an epoch log", () => {
  const { signal } = new AbortController();
  const of = (epoch: bigint) => assignShards(epoch, 2, members);

  test("lets one of several processes create an epoch, and the others see it", async () => {
    const log = new MemoryEpochLog({ shards: 2 });
    const created = await Promise.all([1, 2, 3].map(() => log.create(of(1n), signal)));
    expect(created.sort()).toEqual(["created", "taken", "taken"]);
    expect(log.current?.epoch).toBe(1n);
    expect(await log.create(of(1n), signal)).toBe("taken");
  });

  test("skips the numbers of invalid records", async () => {
    const log = new MemoryEpochLog({ shards: 2 });
    await log.create(of(1n), signal);
    log.write("epoch.2", bytes("nonsense"));
    log.write("epoch.3", bytes("nonsense"));
    expect(await log.create(of(2n), signal)).toBe("created");
    expect(log.current?.epoch).toBe(4n);
  });
});
