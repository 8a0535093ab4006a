/** Tests how a shard's table handles flows that belong to another bucket of their address. */
import { beforeEach, describe, expect, test } from "vitest";
import type { FlowEvent } from "../../../src/core/flow/events.ts";
import type { FlowKey } from "../../../src/core/flow/flow.ts";
import { slotOf } from "../../../src/core/flow/key-digest.ts";
import { ShardTable } from "../../../src/tracker/table.ts";
import { keyOf, publicAddress, rowOf } from "../../support/flows.ts";
import { packed } from "../../support/packed.ts";

const buckets = 2;
const isHere = (key: FlowKey): boolean => slotOf(key) % buckets === 0;
const ports = Array.from({ length: 100 }, (_, index) => index + 1);
const [here = 0, alsoHere = 0] = ports.filter((port) => isHere(keyOf(port)));
const [there = 0, alsoThere = 0] = ports.filter((port) => !isHere(keyOf(port)));

/** This shard is the first bucket of two. */
const place = (generation: number) => ({ address: publicAddress, buckets, generation, bucket: 0 });
const whole = { address: publicAddress, buckets: 1, generation: 0, bucket: 0 };

describe("a shard's table, when the number of buckets of an address changes,", () => {
  let table = new ShardTable();
  let position = 0n;
  const sent = new Map<string, bigint>();

  beforeEach(() => {
    table = new ShardTable();
    position = 0n;
    sent.clear();
  });

  function send(instance: string, body: FlowEvent, boot = "b1") {
    const sequence = (sent.get(`${instance} ${boot}`) ?? 0n) + 1n;
    sent.set(`${instance} ${boot}`, sequence);
    const batch = packed({ instance, boot: boot.repeat(16), shard: 0, sequence, body });
    const applied = table.apply(++position, batch);
    return applied.kind === "applied" ? [...applied.changes].map(({ key, state }) => `${key.peerPort} ${state}`) : [];
  }

  function snapshot(instance: string, covered: typeof whole, shown: readonly number[], isWhole = false): string[] {
    const addresses = isWhole ? [] : [publicAddress];
    const pages: FlowEvent[] = [{ kind: "snapshot-page", snapshot: 7n, rows: shown.map((port) => rowOf(port)) }];
    return [
      send(instance, { kind: "snapshot-begin", snapshot: 7n, addresses, places: [covered] }),
      ...pages.map((page) => send(instance, page)),
      send(instance, { kind: "snapshot-end", snapshot: 7n, flows: shown.length }),
    ].flat();
  }

  const open = (instance: string, ...opened: number[]) =>
    send(instance, { kind: "changes", rows: opened.map((port) => rowOf(port)), coalesced: [] });
  const kindOf = (port: number): string => table.find(keyOf(port)).kind;

  const release = (instance: string, told: typeof whole) =>
    send(instance, { kind: "places", places: [told], released: true });

  test.each([false, true])(
    "keeps flows of other shards at the end of a snapshot; snapshot of the whole shard: %s (K4)",
    (isWhole) => {
      open("vm-a", here, alsoHere, there, alsoThere);
      expect(snapshot("vm-a", place(1), [here], isWhole)).toEqual([`${alsoHere} closed`]);
      expect([here, alsoHere, there, alsoThere].map(kindOf)).toEqual(["owned", "closed", "owned", "owned"]);
    },
  );

  test("removes moved flows when their owner releases them, without reporting them as closed (K4)", () => {
    open("vm-a", here, there, alsoThere);
    open("vm-b", alsoHere, there);
    const listed = table.flowsOf({ address: publicAddress, owner: "vm-a" });
    expect(release("vm-a", place(1))).toEqual([]);
    expect([here, alsoHere, there, alsoThere].map(kindOf)).toEqual(["owned", "owned", "owned", "elsewhere"]);
    expect(table.find(keyOf(there))).toMatchObject({ flow: { owner: "vm-b" } });
    expect(table.counts()).toMatchObject([{ flows: 2 }, { flows: 1 }].toSorted());
    expect([...listed]).toHaveLength(3);
    // The remaining flows can still change.
    expect(send("vm-a", { kind: "changes", rows: [rowOf(here, "closed")], coalesced: [] })).toEqual([`${here} closed`]);
    expect(table.size).toBe(2);
  });

  test("removes all flows if the shard has no bucket of the address, and then matches the owner's digest (K4)", () => {
    open("vm-a", here, there);
    const { bucket: _, ...none } = place(1);
    release("vm-a", none as typeof whole);
    expect([table.size, kindOf(here), kindOf(there)]).toEqual([0, "elsewhere", "elsewhere"]);
    send("vm-a", { kind: "digest", flows: 0, keyXor: 0n });
    expect(table.whole).toBe(true);
  });

  test("ignores a release by an owner that uses an older layout than others (K5)", () => {
    open("vm-a", here, there);
    send("vm-b", { kind: "places", places: [place(2)], released: false });
    release("vm-a", place(1));
    expect([here, there].map(kindOf)).toEqual(["owned", "owned"]);
  });

  test('answers "elsewhere" for missing flows of other shards, never "closed" or "absent" (K3)', () => {
    open("vm-a", there);
    send("vm-a", { kind: "changes", rows: [rowOf(alsoThere, "closed"), rowOf(alsoHere, "closed")], coalesced: [] });
    send("vm-a", { kind: "places", places: [place(1)], released: false });
    expect(kindOf(there)).toBe("owned");
    expect([alsoThere, alsoHere, here].map(kindOf)).toEqual(["elsewhere", "closed", "absent"]);
  });

  test("keeps flows that a snapshot by an older layout does not cover (K5)", () => {
    open("vm-a", here, there);
    open("vm-b", alsoHere, alsoThere);
    send("vm-a", { kind: "places", places: [place(2)], released: false });
    // By generation 1 this shard was no bucket of the address.
    const { bucket: _, ...none } = place(1);
    expect(snapshot("vm-b", none as typeof whole, [])).toEqual([]);
    expect([alsoHere, alsoThere].map(kindOf)).toEqual(["owned", "owned"]);
    expect(table.placeOf(publicAddress)).toMatchObject({ generation: 2 });
  });

  test("ends flows that a snapshot by an older layout omits although it covers them (K5)", () => {
    open("vm-b", here, there);
    send("vm-a", { kind: "places", places: [place(2)], released: false });
    expect(snapshot("vm-b", whole, [here])).toEqual([`${there} closed`]);
  });

  test("ends an owner's flows of an address that its snapshot of the whole shard does not name", () => {
    open("vm-a", here, there);
    const none: FlowEvent = { kind: "snapshot-begin", snapshot: 1n, addresses: [], places: [] };
    send("vm-b", { kind: "places", places: [place(1)], released: false });
    send("vm-a", none);
    const ended = send("vm-a", { kind: "snapshot-end", snapshot: 1n, flows: 0 });
    expect(ended.toSorted()).toEqual([`${here} closed`, `${there} closed`].toSorted());
  });
});
