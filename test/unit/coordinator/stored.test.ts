import { describe, expect, it } from "vitest";
import {
  acceptedKey,
  decodeRemap,
  encodeEntry,
  encodeRemap,
  encodeSettingsEntry,
  evacuationKey,
  inventoryKey,
  leaseKey,
  remapKey,
  StoredValueError,
} from "../../../src/coordinator/store/stored.ts";
import { type Recovered, StoredCluster } from "../../../src/coordinator/store/stored-cluster.ts";
import { endedRemapsMax } from "../../../src/coordinator/store/stored-steps.ts";
import { defaultPolicy, type ReturnPath } from "../../../src/core/api/policy.ts";
import type { RemapRecord } from "../../../src/core/remap/record.ts";
import { FakeCluster, ip, publicA, publicB } from "../../support/fake-cluster.ts";

async function everyRecord(returnPath: ReturnPath) {
  const cluster = new FakeCluster();
  cluster.connectAll();
  await cluster.settle();
  await cluster.addAddress(publicA, "vm-a");
  cluster.node("vm-a").open(publicA, 2);
  const { id } = await cluster.created(publicA, "vm-b", { deadlineMs: 90_000, returnPath });
  const records: RemapRecord[] = [];
  for (let step = 0; step < 200; step++) {
    const record = cluster.stored().get(id);
    if (record !== undefined && record !== records.at(-1)) records.push(record);
    cluster.prove();
    for (const node of cluster.nodes) cluster.order(node) || cluster.hear(node);
    if (cluster.remap(id).phase === "draining") cluster.node("vm-a").close(publicA);
    await cluster.tick(50);
  }
  return records;
}

type Values = ReadonlyMap<string, Uint8Array>;

function read(values: Values): StoredCluster {
  const stored = new StoredCluster();
  let revision = 0;
  for (const [key, value] of values) stored.apply({ key, value, revision: ++revision });
  stored.noteComplete();
  return stored;
}

const recover = (values: Values): Recovered => resultOf(read(values).recover());

function resultOf<T>(work: Iterator<void, T>): T {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

const obsoleteKeys = (values: Values): readonly string[] => read(values).takeObsolete(Number.MAX_SAFE_INTEGER);

const lease = (beat: number) => encodeEntry({ leader: "c", endpoint: "e", process: "p", beat, released: false }, "w");
const address = (at: typeof publicA, generation: bigint) =>
  encodeEntry(
    { kind: "address-set", record: { address: at, instance: "vm-a", private: ip("10.77.0.11"), generation } },
    "w",
  );

describe("the coordinators' store", () => {
  it("keeps the time of a takeover outside the part that earlier versions read", async () => {
    const [first = expect.unreachable()] = await everyRecord("channel");
    const stored = encodeRemap({ ...first, takenOverAtMs: 1_000 }, "w");
    expect(decodeRemap("key", stored).takenOverAtMs).toBe(1_000);
    expect(
      Buffer.from(stored)
        .toString()
        .match(/takenOverAtMs/g),
    ).toHaveLength(1);
  });

  it("returns every record of a remap's life unchanged", async () => {
    const [records, answering] = [await everyRecord("channel"), await everyRecord("direct")];
    expect(records.length).toBeGreaterThan(8);
    expect(answering.some(({ phase }) => phase.kind === "draining" && phase.retiring === true)).toBe(true);
    for (const record of [...records, ...answering]) {
      const values = new Map([[remapKey(record.id, record.step), encodeRemap(record, "writer")]]);
      expect(recover(values).remaps).toEqual([record]);
    }
    const all = new Map(records.map((record) => [remapKey(record.id, record.step), encodeRemap(record, "w")]));
    expect(recover(all).remaps).toEqual([records.at(-1)]);
  });

  it("hides from version 0.1.0 what that can do without, and returns it to this version", async () => {
    const udp = { idleMs: 5_000, flows: "move", exceptPorts: [] } as const;
    const releasedView = (data: Uint8Array) => JSON.parse(new TextDecoder().decode(data)).value;
    const records = await everyRecord("channel");
    expect(records.at(-1)?.phase.kind).toBe("completed");
    // test/unit/core/remap/retirement.test.ts shows what earlier versions read while the source retires.
    for (const { drainedMs: _inEnvelope, ...plain } of records.filter(({ sourceRetiring }) => !sourceRetiring)) {
      const record = { ...plain, policy: { ...plain.policy, udp, clientAffinityMs: 1_000 } };
      const owners = plain.owners.map((owner) => ({ ...owner, kind: "ssh" as const, ownerKey: "key" }));
      const tunnelled = encodeRemap({ ...record, owners }, "w");
      expect(encodeRemap(plain, "w")).toEqual(encodeEntry(plain, "w"));
      expect(releasedView(encodeRemap(record, "w"))).toEqual(releasedView(encodeEntry(plain, "w")));
      expect(releasedView(tunnelled).owners).toHaveLength(plain.phase.kind === "completed" ? 0 : 1);
      expect(recover(new Map([[remapKey(plain.id, plain.step), tunnelled]])).remaps).toEqual([{ ...record, owners }]);
    }
  });

  it("applies inventory entries in the order of their numbers, whatever the order of reading", () => {
    const values = new Map([
      [inventoryKey(10), address(publicA, 3n)],
      [inventoryKey(9), address(publicA, 2n)],
      [leaseKey(9n), lease(1)],
      [leaseKey(10n), lease(1)],
      [acceptedKey(8n), encodeEntry({}, "w")],
      [acceptedKey(7n), encodeEntry({}, "w")],
    ]);
    const { inventory, lastEntry, terms, acceptedTerm } = recover(values);
    expect(inventory.addresses.get(publicA)?.generation).toBe(3n);
    expect([lastEntry, [...terms.keys()], acceptedTerm]).toEqual([10, [9n, 10n], 8n]);
  });

  it.each([
    ["not JSON", new TextEncoder().encode("{")],
    ["not an entry", encodeEntry({ kind: "address-set", record: {} }, "w")],
    ["of a newer version", encodeEntry({ kind: "teleport" }, "w")],
  ])("names the key of a value that is %s", (_what, data) => {
    expect(() => recover(new Map([[inventoryKey(4), data]]))).toThrow(StoredValueError);
    expect(() => recover(new Map([[inventoryKey(4), data]]))).toThrow(/inventory\.4/);
  });

  it("returns the actions that were stored with records, oldest first (E17)", () => {
    const action = (n: number) => ({ action: "address-add", entry: { by: "me", n, deadlineMs: null }, atMs: n });
    const values = new Map([
      [inventoryKey(2), encodeEntry({ kind: "node-removed", name: "b" }, "w", action(2))],
      [inventoryKey(1), encodeEntry({ kind: "node-removed", name: "a" }, "w", action(1))],
      [inventoryKey(3), encodeEntry({ kind: "node-removed", name: "c" }, "w")],
    ]);
    expect(read(values).audits).toEqual([
      { ...action(1), key: "inventory.1" },
      { ...action(2), key: "inventory.2" },
    ]);
    expect(recover(values).lastEntry).toBe(3);
  });

  it("needs the record of an operator's request until many others have followed, and then its remap's end (E17)", async () => {
    const records = await everyRecord("channel");
    const [first, last] = [records[0] as RemapRecord, records.at(-1) as RemapRecord];
    const action = { action: "remap-create", entry: { by: "me" }, atMs: 1 };
    const stored = new StoredCluster();
    const put = (record: RemapRecord, id: string, audit?: typeof action): void => {
      const value = encodeEntry({ ...record, id }, "w", audit);
      stored.apply({ key: remapKey(id, record.step), value, revision: 1 });
    };
    stored.noteComplete();
    put(first, "r", action);
    put(last, "r");
    for (let n = 0; n < endedRemapsMax + 50; n++) put(last, `other${n}`);
    const requested = remapKey("r", first.step);
    const before = stored.takeObsolete(Number.MAX_SAFE_INTEGER);
    expect(before).not.toContain(requested);
    expect(before).not.toContain(remapKey("r", last.step));
    for (let n = 0; n < 100; n++) put(last, `later${n}`, action);
    const after = stored.takeObsolete(Number.MAX_SAFE_INTEGER);
    expect(after.filter((key) => key.startsWith("remap.r."))).toEqual([requested, remapKey("r", last.step)]);
  });

  it("needs one key of a finished remap, and none of those that many others have followed (R17)", async () => {
    const records = await everyRecord("channel");
    const [first, last] = [records[0] as RemapRecord, records.at(-1) as RemapRecord];
    expect(last.phase.kind).toBe("completed");
    const values = new Map<string, Uint8Array>();
    const store = (record: RemapRecord, change: Partial<RemapRecord>): void =>
      void values.set(remapKey(change.id ?? record.id, record.step), encodeEntry({ ...record, ...change }, "w"));
    // The first remap's address has another remap that is still open, whose record comes much later.
    const addressOf = (index: number) => (index === 0 ? publicA : publicB);
    const ids = Array.from({ length: endedRemapsMax + 50 }, (_, index) => `r${index}`);
    for (const [index, id] of ids.entries())
      for (const record of [first, last]) store(record, { id, address: addressOf(index) });
    store(first, { id: "open", address: publicA });

    const stored = read(values);
    const kept = resultOf(stored.recover()).remaps.map(({ id }) => id);
    expect(kept).toEqual(expect.arrayContaining(["r0", "open", ids.at(-1)]));
    expect(kept).not.toContain("r1");
    expect(kept.length).toBeLessThanOrEqual(endedRemapsMax + 2);
    const gone = new Set(stored.takeObsolete(Number.MAX_SAFE_INTEGER));
    const left = [...values.keys()].filter((key) => !gone.has(key));
    expect(left.sort()).toEqual(kept.map((id) => remapKey(id, id === "open" ? first.step : last.step)).sort());
  });

  it("removes only keys that are no longer needed, and keeps those that show which names were used (F4)", () => {
    const values = new Map<string, Uint8Array>();
    for (let term = 1n; term <= 1_004n; term++) values.set(leaseKey(term), lease(1));
    values.set(leaseKey(900_000n), lease(1));
    for (const term of [3n, 900_000n]) values.set(acceptedKey(term), encodeEntry({}, "w"));
    values.set(inventoryKey(1), address(publicA, 1n));
    values.set(inventoryKey(2), address(publicB, 1n));
    for (let n = 3; n <= 1_100; n++) values.set(inventoryKey(n), address(publicA, BigInt(n)));
    const gone = obsoleteKeys(values);
    expect(gone.filter((key) => key.startsWith("lease."))).toEqual([
      "lease.1",
      "lease.2",
      "lease.3",
      "lease.4",
      "lease.5",
    ]);
    expect(gone.filter((key) => key.startsWith("accepted."))).toEqual(["accepted.3"]);
    expect(gone).toContain("inventory.1");
    expect(gone).not.toContain("inventory.2");
    expect(gone).not.toContain("inventory.100");
    const left = new Map([...values].filter(([key]) => !gone.includes(key)));
    expect(recover(left).inventory).toEqual(recover(values).inventory);
    // New keys are numbered from these.
    expect(recover(left).lastEntry).toBe(1_100);
    expect(left.has(leaseKey(900_000n))).toBe(true);
  });
});

describe("the revision of settings (F12)", () => {
  const entry = { kind: "address-settings", address: publicA, settings: { group: "web" } } as const;

  it("stands beside the value, where version 0.7.0 ignores it", () => {
    const data = encodeSettingsEntry({ ...entry, revision: 9 }, "leader 1", undefined, 6);
    expect(JSON.parse(Buffer.from(data).toString())).toEqual({
      writer: "leader 1",
      value: entry,
      write: 6,
      revision: 9,
    });
    const { inventory, changed } = recover(new Map([[inventoryKey(1), data]]));
    expect([inventory.settingsRevisions.get(publicA), changed.get(publicA)]).toEqual([9, { term: 1n, writes: 6 }]);
  });

  it("is the time of the audit for settings of version 0.7.0, whose receipts every leader sends", () => {
    const data = encodeEntry(entry, "leader 1", { action: "address-update", entry: {}, atMs: 7 });
    const { inventory, changed } = recover(new Map([[inventoryKey(1), data]]));
    expect(inventory.settingsRevisions.get(publicA)).toBe(7);
    expect(changed.get(publicA)?.term).toBeGreaterThan(2n ** 63n);
  });
});

describe("a setting of a later version (F15)", () => {
  const settings = (at: typeof publicA, values: object) =>
    encodeEntry({ kind: "address-settings", address: at, settings: values }, "w");
  const later = { colour: "red", channel: "pigeon", checks: ["smell:80", "taste:80"] };

  it("stops a leader until an entry about the same address replaces it, whatever the order of reading", () => {
    const entries = [settings(publicA, { colour: "red" }), settings(publicB, {}), settings(publicA, { group: "web" })];
    const keyed = entries.map((data, index) => [inventoryKey(index + 1), data] as const);
    for (const order of [keyed, keyed.toReversed()]) {
      expect([...recover(new Map(order)).inventory.settings]).toEqual([[publicA, { group: "web" }]]);
      expect(() => recover(new Map(order.filter(([key]) => key !== "inventory.3")))).toThrow(/inventory\.1.*colour/);
    }
    expect(() => recover(new Map([[inventoryKey(4), settings(publicA, later)], ...keyed]))).toThrow(/inventory\.4/);
  });

  it("stops a leader until its remap has ended, and while its relay exists", async () => {
    const records = await everyRecord("channel");
    const open = records[0] ?? expect.fail();
    const { drainedMs: _inEnvelope, ...ended } = records.at(-1) ?? expect.fail();
    const recoverWith = (record: RemapRecord, more: object = {}) => {
      const data = encodeEntry({ ...record, shade: 1, policy: { ...record.policy, ...later, ...more } }, "w");
      return recover(
        new Map([
          [remapKey(record.id, record.step), data],
          [inventoryKey(1), address(publicA, record.generation)],
        ]),
      );
    };
    expect(() => recoverWith(open)).toThrow(/colour/);
    expect(() => recoverWith(ended, { steer: "source" })).toThrow(/colour/);
    expect(recoverWith(ended).remaps).toEqual([ended]);
  });

  it("stops a leader until its evacuation has ended", () => {
    const record = { id: "e", step: 1, storedAtMs: 0, startedAtMs: 0, idempotencyKey: "", source: "vm-a" };
    const more = { requestedBy: "", parallel: 1, moves: [], policy: { ...defaultPolicy, ...later } };
    const recoverIn = (phase: string) =>
      recover(new Map([[evacuationKey("e", 1), encodeEntry({ ...record, ...more, phase }, "w")]]));
    expect(() => recoverIn("moving")).toThrow(/colour/);
    expect(recoverIn("completed").evacuations.map(({ policy }) => policy)).toEqual([defaultPolicy]);
  });
});
