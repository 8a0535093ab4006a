import { describe, expect, test } from "vitest";
import type { FlowEvent, FlowEventBatch } from "../../../src/core/flow/events.ts";
import { KeyDigest } from "../../../src/core/flow/key-digest.ts";
import { ShardTable } from "../../../src/tracker/table.ts";
import { tombstoneMessages } from "../../../src/tracker/tombstones.ts";
import { flowOf, ip, keyOf, publicAddress, rowOf } from "../../support/flows.ts";
import { packed } from "../../support/packed.ts";

const other = ip("203.0.113.11");
const changes = (...rows: ReturnType<typeof rowOf>[]): FlowEvent => ({ kind: "changes", rows, coalesced: [] });
const begin = (snapshot: bigint, ...addresses: (typeof other)[]): FlowEvent => ({
  kind: "snapshot-begin",
  snapshot,
  addresses,
  places: [],
});
const page = (snapshot: bigint, ...rows: ReturnType<typeof rowOf>[]): FlowEvent => ({
  kind: "snapshot-page",
  snapshot,
  rows,
});
const end = (snapshot: bigint, flows: number): FlowEvent => ({ kind: "snapshot-end", snapshot, flows });
const tick: FlowEvent = { kind: "tick" };

class Stream {
  readonly table = new ShardTable();
  #position = 0n;
  readonly #sent = new Map<string, bigint>();

  /** Applies the next message of a boot, or the one with this sequence. */
  send(instance: string, body: FlowEvent, { boot = "b1", sequence }: { boot?: string; sequence?: bigint } = {}) {
    const next = sequence ?? (this.#sent.get(`${instance} ${boot}`) ?? 0n) + 1n;
    this.#sent.set(`${instance} ${boot}`, next);
    return this.#apply({ instance, boot: boot.repeat(16), shard: 0, sequence: next, body });
  }

  lose(instance: string, boot = "b1"): void {
    this.#sent.set(`${instance} ${boot}`, (this.#sent.get(`${instance} ${boot}`) ?? 0n) + 1n);
  }

  order(body: FlowEvent) {
    return this.#apply({ instance: "", boot: "", shard: 0, sequence: 0n, body });
  }

  #apply(batch: FlowEventBatch) {
    const applied = this.table.apply(++this.#position, packed(batch));
    return applied.kind === "dropped" ? applied : { ...applied, changes: [...applied.changes] };
  }

  skip(messages: bigint): void {
    this.#position += messages;
  }
}

describe("a shard's table", () => {
  test("returns the owner and the state of a live flow", () => {
    const { table } = using(new Stream(), (it) => it.send("vm-a", changes(rowOf(1, "half-open"), rowOf(2))));
    expect(table.find(keyOf(1))).toEqual({ kind: "owned", flow: flowOf(1, "vm-a", "half-open") });
    expect(table.find(keyOf(3))).toEqual({ kind: "absent" });
    expect(table.counts()).toEqual([{ address: publicAddress, owner: "vm-a", flows: 2, halfOpen: 1 }]);
  });

  test('returns "closed" and the owner for an ended flow', () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1)));
    expect(it.send("vm-a", changes(rowOf(1, "closed")))).toEqual({
      kind: "applied",
      changes: [{ ...flowOf(1, "vm-a"), state: "closed" }],
    });
    expect(it.table.find(keyOf(1))).toEqual({ kind: "closed", owner: "vm-a" });
    expect(it.table.counts()).toEqual([]);
    expect(it.table.size).toBe(0);
  });

  test("forgets an ended flow after a number of stream messages", () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1, "closed")));
    it.skip(tombstoneMessages - 1n);
    it.send("vm-a", tick);
    expect(it.table.find(keyOf(1)).kind).toBe("closed");
    it.send("vm-a", tick);
    expect(it.table.find(keyOf(1)).kind).toBe("absent");
  });

  test("accepts a new flow with the key of an ended one", () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1, "closed"), rowOf(1, "half-open")));
    expect(it.table.find(keyOf(1)).kind).toBe("owned");
    it.send("vm-a", changes(rowOf(1, "closed")));
    expect(it.table.find(keyOf(1)).kind).toBe("closed");
  });

  test("drops messages that the sender repeats (E1)", () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1)));
    it.send("vm-a", changes(rowOf(1, "closed")));
    expect(it.send("vm-a", changes(rowOf(1)), { sequence: 1n })).toEqual({ kind: "dropped" });
    expect(it.send("vm-a", changes(rowOf(1)), { sequence: 2n })).toEqual({ kind: "dropped" });
    expect(it.table.find(keyOf(1)).kind).toBe("closed");
    expect(it.table.brokenSenders()).toEqual([]);
  });

  test("drops messages that the stream repeats", () => {
    const table = new ShardTable();
    const batch = { instance: "vm-a", boot: "b", shard: 0, sequence: 1n, body: changes(rowOf(1)) };
    expect(table.apply(7n, packed(batch)).kind).toBe("applied");
    expect(table.apply(7n, packed(batch)).kind).toBe("dropped");
    expect(table.apply(6n, packed({ ...batch, sequence: 2n })).kind).toBe("dropped");
    expect(table.sequence).toBe(7n);
  });

  test("detects a gap, applies later messages, and is complete after a snapshot of all flows (E1)", () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1), rowOf(2)));
    it.lose("vm-a");
    expect(it.send("vm-a", changes(rowOf(3)))).toMatchObject({ resync: expect.stringContaining("missing") });
    expect(it.table.brokenSenders()).toEqual(["vm-a"]);
    expect(it.table.find(keyOf(3)).kind).toBe("owned");
    it.send("vm-a", begin(1n));
    it.send("vm-a", page(1n, rowOf(2), rowOf(3)));
    expect(it.table.find(keyOf(1)).kind).toBe("owned");
    it.send("vm-a", end(1n, 2));
    expect(it.table.find(keyOf(1))).toEqual({ kind: "closed", owner: "vm-a" });
    expect(it.table.brokenSenders()).toEqual([]);
  });

  test("detects that the first message of a boot is missing", () => {
    const it = new Stream();
    it.lose("vm-a");
    expect(it.send("vm-a", tick)).toMatchObject({ resync: expect.any(String) });
  });

  test("stays incomplete after a snapshot of one address", () => {
    const it = new Stream();
    it.lose("vm-a");
    it.send("vm-a", begin(1n, publicAddress));
    it.send("vm-a", end(1n, 0));
    expect(it.table.brokenSenders()).toEqual(["vm-a"]);
  });

  test("ends only flows of the sender at the snapshot's addresses that were not reported since the snapshot began", () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1), rowOf(2), rowOf(3), rowOf(4, "open", { key: keyOf(4, other) })));
    it.send("vm-b", changes(rowOf(5)));
    it.send("vm-a", begin(1n, publicAddress));
    it.send("vm-a", page(1n, rowOf(1)));
    it.send("vm-a", changes(rowOf(2, "closing"), rowOf(6)));
    const applied = it.send("vm-a", end(1n, 1));
    expect(applied).toEqual({ kind: "applied", changes: [{ ...flowOf(3, "vm-a"), state: "closed" }] });
    expect([1, 2, 5, 6].map((port) => it.table.find(keyOf(port)).kind)).toEqual(Array(4).fill("owned"));
    expect(it.table.find(keyOf(4, other)).kind).toBe("owned");
  });

  test("ends no flows if a page of the snapshot is missing", () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1), rowOf(2)));
    it.send("vm-a", begin(1n));
    it.lose("vm-a");
    it.send("vm-a", end(1n, 2));
    expect(it.table.find(keyOf(1)).kind).toBe("owned");
    expect(it.table.brokenSenders()).toEqual(["vm-a"]);
  });

  test("stays incomplete if a message is lost during the snapshot", () => {
    const it = new Stream();
    it.send("vm-a", begin(1n));
    it.lose("vm-a");
    it.send("vm-a", page(1n, rowOf(1)));
    it.send("vm-a", end(1n, 1));
    expect(it.table.brokenSenders()).toEqual(["vm-a"]);
  });

  test("ends no flows if the snapshot's count of flows is wrong", () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1)));
    it.send("vm-a", begin(1n));
    expect(it.send("vm-a", end(1n, 1))).toMatchObject({ resync: expect.stringContaining("0 flows instead of 1") });
    expect(it.table.find(keyOf(1)).kind).toBe("owned");
  });

  test("reports no changes for flows of a snapshot that were already known", () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1)));
    it.send("vm-a", begin(1n));
    expect(it.send("vm-a", page(1n, rowOf(1), rowOf(2)))).toEqual({ kind: "applied", changes: [flowOf(2, "vm-a")] });
  });

  test("drops messages of earlier boots after the first snapshot of a new boot began", () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1), rowOf(2)));
    it.send("vm-a", begin(1n), { boot: "b2" });
    expect(it.send("vm-a", changes(rowOf(3)))).toEqual({ kind: "dropped" });
    it.send("vm-a", page(1n, rowOf(2)), { boot: "b2" });
    it.send("vm-a", end(1n, 1), { boot: "b2" });
    expect([1, 2, 3].map((port) => it.table.find(keyOf(port)).kind)).toEqual(["closed", "owned", "absent"]);
    expect(it.table.brokenSenders()).toEqual([]);
  });

  test("requests a snapshot of all flows if the first snapshot of a new boot omits an address that has flows", () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1), rowOf(2, "open", { key: keyOf(2, other) })));
    expect(it.send("vm-a", begin(1n, publicAddress), { boot: "b2" })).toMatchObject({ resync: expect.any(String) });
    expect(it.table.brokenSenders()).toEqual(["vm-a"]);
  });

  test("returns the flow with the higher generation if two instances report the same key", () => {
    const it = new Stream();
    it.send("vm-b", changes(rowOf(1, "open", { generation: 2n })));
    it.send("vm-a", changes(rowOf(1, "open", { generation: 1n })));
    expect(it.table.find(keyOf(1))).toMatchObject({ flow: { owner: "vm-b" } });
    it.send("vm-b", changes(rowOf(1, "closed", { generation: 2n })));
    expect(it.table.find(keyOf(1))).toMatchObject({ kind: "owned", flow: { owner: "vm-a" } });
  });

  test("ends the flows of all other instances when an address is assigned, except those of a later generation", () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1), rowOf(2, "open", { key: keyOf(2, other) })));
    it.send("vm-b", changes(rowOf(3, "open", { generation: 2n })));
    it.send("vm-c", changes(rowOf(4, "open", { generation: 3n })));
    const applied = it.order({ kind: "address-owned", address: publicAddress, instance: "vm-b", generation: 2n });
    expect(applied).toEqual({ kind: "applied", changes: [{ ...flowOf(1, "vm-a"), state: "closed" }] });
    expect(it.table.counts().map(({ owner, flows }) => [owner, flows])).toEqual([
      ["vm-b", 1],
      ["vm-c", 1],
      ["vm-a", 1],
    ]);
  });

  test("ends all flows of a removed instance, expects no snapshot of it, and drops further messages of its boots", () => {
    const it = new Stream();
    it.send("vm-a", changes(rowOf(1)));
    it.lose("vm-a");
    it.send("vm-a", tick);
    it.order({ kind: "instance-gone", instance: "vm-a" });
    expect(it.table.find(keyOf(1))).toEqual({ kind: "closed", owner: "vm-a" });
    expect(it.table.brokenSenders()).toEqual([]);
    expect(it.send("vm-a", changes(rowOf(2)))).toEqual({ kind: "dropped" });
  });

  test("requests a snapshot only if a sender's digest differs from the table (E10)", () => {
    const it = new Stream();
    const digestOf = (...ports: number[]): FlowEvent => {
      const digest = new KeyDigest();
      for (const port of ports) digest.add(keyOf(port));
      return { kind: "digest", flows: digest.flows, keyXor: digest.keyXor };
    };
    it.send("vm-b", changes(rowOf(9)));
    it.send("vm-a", changes(rowOf(1), rowOf(2), rowOf(3), rowOf(3, "closed")));
    expect(it.send("vm-a", digestOf(1, 2))).toEqual({ kind: "applied", changes: [] });
    expect(it.send("vm-a", digestOf(1, 3))).toMatchObject({ resync: expect.stringContaining("2 flows") });
    expect(it.table.brokenSenders()).toEqual(["vm-a"]);
    expect(it.send("vm-a", digestOf(1, 4))).toEqual({ kind: "applied", changes: [] });
  });

  test("returns the instance that forwards a flow, by the latest report (E13)", () => {
    const it = new Stream();
    const viaOf = (port: number) =>
      [...it.table.flowsOf({ address: publicAddress })].find((flow) => flow?.key.peerPort === port)?.via;
    const forward = (...owners: string[]): FlowEvent => ({
      kind: "forwarding",
      forwards: owners.map((owner) => ({ address: publicAddress, owner })),
    });
    it.send("vm-a", changes(rowOf(1)));
    it.send("vm-b", changes(rowOf(2)));
    it.send("vm-b", forward("vm-a"));
    expect([viaOf(1), viaOf(2)]).toEqual(["vm-b", undefined]);
    expect(it.table.find(keyOf(1))).toMatchObject({ flow: { owner: "vm-a", via: "vm-b" } });
    expect(it.send("vm-a", changes(rowOf(1, "closing")))).toMatchObject({ changes: [{ via: "vm-b" }] });
    it.send("vm-c", forward("vm-a", "vm-b"));
    it.send("vm-b", forward());
    expect([viaOf(1), viaOf(2)]).toEqual(["vm-c", "vm-c"]);
    it.send("vm-c", begin(1n), { boot: "b2" });
    expect([viaOf(1), viaOf(2)]).toEqual([undefined, undefined]);
  });

  test("lists flows by address, owner and peer", () => {
    const it = new Stream();
    const peer = ip("198.51.100.9");
    it.send("vm-a", changes(rowOf(1), rowOf(2, "open", { key: { ...keyOf(2), peer } })));
    it.send("vm-b", changes(rowOf(3)));
    const ports = (query: object) =>
      [...it.table.flowsOf({ address: publicAddress, ...query })].flatMap((flow) => flow?.key.peerPort ?? []);
    expect(ports({})).toEqual([1, 2, 3]);
    expect(ports({ owner: "vm-a" })).toEqual([1, 2]);
    expect(ports({ peer })).toEqual([2]);
    expect(ports({ address: other })).toEqual([]);
  });
});

function using(stream: Stream, act: (stream: Stream) => void): Stream {
  act(stream);
  return stream;
}
