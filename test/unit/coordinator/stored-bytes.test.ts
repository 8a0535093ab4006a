/** The files in golden have the bytes that version 0.5.0 stores. They must not change: earlier versions read them. */
import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { z } from "zod";
import { openReceipt, sealReceipt } from "../../../src/coordinator/adoption/receipt.ts";
import { Seal } from "../../../src/coordinator/adoption/seal.ts";
import { withEarlierPolicy, withEarlierSettings } from "../../../src/coordinator/store/later-settings.ts";
import { recordSchema, splitRemap } from "../../../src/coordinator/store/remap-schema.ts";
import { type CompleteSchema, complete } from "../../../src/coordinator/store/schema.ts";
import {
  decodeEvacuation,
  decodeInventoryEntry,
  decodeRemap,
  encodeEntry,
  encodeRemap,
  readEnvelope,
} from "../../../src/coordinator/store/stored.ts";
import { defaultPolicy } from "../../../src/core/api/policy.ts";
import type { EvacuationRecord } from "../../../src/core/evacuation/progress.ts";
import { emptyInventory, type InventoryEntry } from "../../../src/core/inventory/inventory.ts";
import { noFlows, type RemapRecord, takeUp } from "../../../src/core/remap/record.ts";
import { FakeCluster, ip } from "../../support/fake-cluster.ts";

const address = ip("203.0.113.10");
const [sourcePrivate, targetPrivate] = [ip("10.77.0.11"), ip("10.77.0.12")];
const audit = { action: "remap", entry: { by: "ops", count: 1, none: null }, atMs: 7 };
const why = { code: "ABORTED_BY_OPERATOR", message: 'a "quoted" reason' } as const;
const edge = { name: "lan", onHost: true, tunnel: true, packetSize: 1_400 } as const;
const policy = {
  ...defaultPolicy,
  deadlineMs: 90_000,
  udp: { idleMs: 30_000, flows: "follow", exceptPorts: [53] },
  clientAffinityMs: 5_000,
  checks: ["tcp:80", "http://example.com:80/health"],
  skipChecks: true,
} satisfies RemapRecord["policy"];

const plain: RemapRecord = {
  id: "r1",
  step: 1,
  idempotencyKey: "key",
  address,
  source: "vm-a",
  sourcePrivate,
  sourceGeneration: 1n,
  target: "vm-b",
  targetPrivate,
  generation: 2n,
  requestedBy: "ops",
  policy: defaultPolicy,
  owners: [],
  phase: { kind: "preparing" },
  phaseAtMs: { preparing: 1 },
  provenMtu: 0,
  flows: noFlows,
  traffic: [],
  counts: [],
};

const full: RemapRecord = {
  ...plain,
  returned: "a check failed",
  drainedMs: 0,
  takenOverAtMs: 4,
  warnings: ["a warning"],
  sourceKernel: "kernel",
  relay: { instance: "vm-c", private: ip("10.77.0.13"), generation: 1n },
  edge,
  adopts: true,
  callsAnswered: true,
  policy,
  owners: [
    {
      remap: "r1",
      owner: "vm-a",
      ownerPrivate: sourcePrivate,
      ownerLinkAddress: "02:00:00:00:00:01",
      targetLinkAddress: "02:00:00:00:00:02",
      link: 3,
      kind: "wireguard",
      packetSize: 1_500,
      mtu: 1_420,
      reason: "the only common kind",
      ownerKey: "a2V5",
      targetKey: "eWVr",
      ownerEndpoint: ip("192.0.2.1"),
      targetEndpoint: ip("2001:db8::2"),
      loadAtLeast: [{ shard: 5, sequence: 2n ** 60n }],
    },
  ],
  phase: { kind: "draining", cut: true, retiring: true, released: true },
  phaseAtMs: { preparing: 1, draining: 5 },
  traffic: [{ link: 3, packets: 10n, bytes: 1_000n, superseded: 1 }],
  counts: [{ node: "vm-a", boot: "boot", cut: 1, superseded: 2, opened: 3 }],
  switchMs: 1.5,
  longestSilenceMs: 20,
  offline: { outcome: "done", message: "stopped" },
  remarks: ["a remark"],
  ramp: { toPercent: 100, stepMs: 50 },
  cuts: [{ id: 1, client: "198.51.100.0/24", ports: ["tcp/443"], overMs: 0, done: true }],
  companions: ["r2"],
  failover: { reason: "silent", unattended: true },
};

const remaps: Record<string, RemapRecord> = {
  plain,
  full,
  retiring: { ...full, phase: { kind: "draining", cut: false }, sourceRetiring: true },
  "retiring-cut": { ...full, phase: { kind: "draining", cut: true }, sourceRetiring: true },
  completed: { ...full, phase: { kind: "completed", outcome: "cut" } },
  aborted: { ...plain, phase: { kind: "aborted", why } },
};

const evacuation: EvacuationRecord = {
  id: "e1",
  step: 2,
  storedAtMs: 9,
  idempotencyKey: "key",
  replaces: "e0",
  hostingBoot: "boot",
  source: "vm-a",
  phase: "stopped",
  requestedBy: "ops",
  startedAtMs: 8,
  parallel: 2,
  policy,
  moves: [{ address, target: "vm-b", state: "failed", remap: "r1", error: why, adopted: true }],
  inUse: "in use",
  stopReason: "stopped",
  undo: true,
};

const holder = { instance: "vm-b", private: targetPrivate };
const entries: InventoryEntry[] = [
  { kind: "address-set", record: { address, ...holder, generation: 2n, ports: [{ port: "udp/53", ...holder }], edge } },
  { kind: "address-removed", address, generation: 3n },
  {
    kind: "node-set",
    record: { name: "vm-a", kind: "agent", privateAddresses: [sourcePrivate], version: "0.5.0", firstSeenMs: 1 },
  },
  { kind: "node-removed", name: "vm-a" },
  {
    kind: "address-settings",
    address,
    settings: { group: "web", standbys: ["vm-a"], checks: policy.checks, onFailover: "cut" },
  },
  { kind: "cordon", name: "vm-a", cordoned: true },
];

/** Compares the data with the golden file, and returns the file's bytes. */
function golden(name: string, data: Uint8Array): Uint8Array {
  const path = new URL(`golden/${name}.json`, import.meta.url);
  const bytes = readFileSync(path);
  expect(Buffer.from(data).toString()).toBe(bytes.toString());
  return bytes;
}

describe("the store writes and reads the bytes of version 0.5.0", () => {
  it.each(Object.entries(remaps))("for the remap '%s'", (name, record) => {
    const bytes = golden(`remap-${name}`, encodeRemap(record, "leader 1", audit, ["r1", "r2"], 6));
    expect(decodeRemap("key", bytes)).toEqual(record);
  });

  it.each(["plain", "full", "retiring"])("for a receipt of the remap '%s'", (name) => {
    const record = remaps[name] ?? expect.fail();
    const { cluster } = new FakeCluster();
    Array.from(cluster.load(emptyInventory(), [takeUp(record, true)]));
    const seal = new Seal("secret");
    const data = sealReceipt(cluster, address, "agent", seal);
    golden(`receipt-${name}`, seal.open(`receipt ${address}`, data) ?? expect.fail());
    const { warnings: _notInReceipts, ...kept } = record;
    expect(openReceipt({ address, data }, seal)?.remaps).toEqual([kept]);
  });

  it("for an evacuation", () => {
    const data = encodeEntry(evacuation, "leader 1", audit, undefined, withEarlierPolicy(evacuation));
    expect(decodeEvacuation("key", golden("evacuation", data))).toEqual(evacuation);
  });

  it.each(entries)("for the inventory entry $kind", (entry) => {
    const bytes = golden(entry.kind, encodeEntry(entry, "leader 1", audit, 6, withEarlierSettings(entry)));
    expect(decodeInventoryEntry("key", readEnvelope("key", bytes).value)).toEqual(entry);
  });
});

it("a remap's record has only the fields that version 0.5.0 reads, and a new field is stored beside it", () => {
  const fields = recordSchema instanceof z.ZodObject ? Object.keys(recordSchema.shape) : [];
  const stored = JSON.parse(readFileSync(new URL("golden/remap-full.json", import.meta.url), "utf8"));
  expect(fields.sort()).toEqual(Object.keys(stored.whole).sort());
  expect(Object.keys(splitRemap(full).record).sort()).toEqual(fields);
});

/** `npm run check` fails if the compiler accepts one of the marked lines. */
it("the compiler refuses a schema that would not read an optional field, at any depth", () => {
  type Example = { readonly a?: number; readonly list: readonly { readonly b?: number }[] };
  const optional = z.exactOptional(z.number());
  const list = z.array(z.strictObject({ b: optional }));
  const schemas: CompleteSchema<Example>[] = [
    complete(z.strictObject({ a: optional, list })),
    // @ts-expect-error: it lacks a
    complete(z.strictObject({ list })),
    // @ts-expect-error: it lacks b
    complete(z.strictObject({ a: optional, list: z.array(z.strictObject({ c: optional })) })),
  ];
  expect(schemas.map((schema) => schema.safeParse({ a: 1, list: [{ b: 2 }] }).success)).toEqual([true, false, false]);
});
