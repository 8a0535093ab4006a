/** The stored fields of a remap: those in its record, and those that are stored beside the record. */

import { z } from "zod";
import { storedPort } from "../../core/api/option.ts";
import { channelKindWords, storedPolicy } from "../../core/api/policy.ts";
import { hookOutcomes, remapPhases } from "../../core/api/remap.ts";
import { failingOutcomes, plainOutcomes } from "../../core/clients/judgement.ts";
import { type RemapRecord, switchStages } from "../../core/remap/record.ts";
import {
  address,
  big,
  type CompleteSchema,
  complete,
  count,
  edge,
  error,
  place,
  portRange,
  text,
  trueOrAbsent,
} from "./schema.ts";

interface BesideRow {
  readonly schema: z.ZodType;
  /** A leader that adopts the remap from a node's receipt needs the field. */
  readonly inReceipts: boolean;
}

/**
 * The fields that are stored beside the record, where earlier versions ignore them. The order of the rows is the order of the
 * stored bytes, so add a row at the end. Give an object a `z.object`, which drops the fields of later versions.
 */
const besideRecord = {
  warnings: { schema: z.array(text), inReceipts: false },
  returned: { schema: z.string(), inReceipts: true },
  takenOverAtMs: { schema: count, inReceipts: true },
  drainedMs: { schema: count, inReceipts: true },
  servedPorts: { schema: z.array(storedPort), inReceipts: false },
  needsServersExcept: { schema: z.array(portRange), inReceipts: false },
  clients: {
    schema: z.object({
      reached: z.boolean(),
      firstServedAtMs: z.exactOptional(count),
      unserved: z.exactOptional(z.array(storedPort)),
    }),
    inReceipts: false,
  },
  interrupted: { schema: count, inReceipts: false },
  clientOutcome: {
    schema: z.object({
      outcome: z.enum([...failingOutcomes, ...plainOutcomes]),
      ports: z.array(storedPort),
      counts: z.exactOptional(z.object({ answered: count, failed: count })),
      failures: z.exactOptional(
        z.array(z.object({ port: storedPort, answered: count, failed: count, senders: z.array(z.string()) })),
      ),
    }),
    inReceipts: false,
  },
  withoutTrackers: { schema: z.literal(true), inReceipts: false },
  ended: {
    schema: z.object({ closedByClient: count, closedByServer: count, resetByClient: count, resetByServer: count }),
    inReceipts: false,
  },
} satisfies Partial<Record<keyof RemapRecord, BesideRow>>;

type BesideName = keyof typeof besideRecord;
type BesideFields = Pick<RemapRecord, BesideName>;
/** `sourceRetiring` changes the stored phase, so src/core/remap/retirement.ts converts it. */
type RecordFields = Omit<RemapRecord, BesideName | "sourceRetiring">;

const endOutcome = z.enum(["completed", "cut", "source-lost", "target-lost"]);

const phase = z.discriminatedUnion("kind", [
  z.strictObject({ kind: z.literal("preparing") }),
  z.strictObject({ kind: z.literal("arming") }),
  z.strictObject({ kind: z.literal("switching"), stage: z.enum(switchStages) }),
  z.strictObject({
    kind: z.literal("draining"),
    cut: z.boolean(),
    retiring: trueOrAbsent,
    released: trueOrAbsent,
  }),
  z.strictObject({
    kind: z.literal("finalizing"),
    outcome: endOutcome,
    released: trueOrAbsent,
    offline: trueOrAbsent,
  }),
  z.strictObject({ kind: z.literal("completed"), outcome: endOutcome }),
  z.strictObject({ kind: z.literal("aborting"), why: error }),
  z.strictObject({ kind: z.literal("aborted"), why: error }),
]);

const ownerLink = z.strictObject({
  remap: text,
  owner: text,
  ownerPrivate: address,
  ownerLinkAddress: text,
  targetLinkAddress: text,
  link: z.int().min(1).max(1_023),
  kind: z.enum(channelKindWords),
  packetSize: count,
  mtu: count,
  reason: z.exactOptional(text),
  ownerKey: z.exactOptional(text),
  targetKey: z.exactOptional(text),
  ownerEndpoint: z.exactOptional(address),
  targetEndpoint: z.exactOptional(address),
  loadAtLeast: z.array(z.strictObject({ shard: count, sequence: big })),
});

/** Earlier versions refuse a record with any other field. A new field is a row in {@link besideRecord}. */
const recordFields = {
  id: text,
  step: z.int().min(1),
  idempotencyKey: text,
  address,
  source: text,
  sourcePrivate: address,
  sourceGeneration: big,
  sourceKernel: z.exactOptional(text),
  target: text,
  targetPrivate: address,
  generation: big,
  relay: z.exactOptional(z.strictObject({ ...place, generation: big })),
  edge,
  adopts: trueOrAbsent,
  callsAnswered: trueOrAbsent,
  requestedBy: text,
  policy: storedPolicy,
  owners: z.array(ownerLink),
  phase,
  phaseAtMs: z.partialRecord(z.enum(remapPhases), z.number()),
  provenMtu: count,
  flows: z.strictObject({
    atSwitch: count,
    remaining: count,
    closed: count,
    superseded: count,
    cut: count,
    lost: count,
    newAtTarget: count,
  }),
  traffic: z.array(z.strictObject({ link: z.int(), packets: big, bytes: big, superseded: count })),
  counts: z.array(z.strictObject({ node: text, boot: text, cut: count, superseded: count, opened: count })).default([]),
  switchMs: z.exactOptional(z.number()),
  longestSilenceMs: z.exactOptional(z.number()),
  offline: z.exactOptional(z.strictObject({ outcome: z.enum(hookOutcomes), message: text })),
  remarks: z.exactOptional(z.array(text)),
  ramp: z.exactOptional(z.strictObject({ toPercent: count, stepMs: z.number() })),
  cuts: z.exactOptional(
    z.array(
      z.strictObject({
        id: count,
        client: z.exactOptional(text),
        ports: z.exactOptional(z.array(storedPort)),
        overMs: count,
        done: trueOrAbsent,
      }),
    ),
  ),
  companions: z.exactOptional(z.array(text)),
  failover: z.exactOptional(z.strictObject({ reason: text, unattended: trueOrAbsent })),
};

export const recordSchema: CompleteSchema<RecordFields> = complete(z.strictObject(recordFields));

const besideNames = Object.keys(besideRecord) as readonly BesideName[];
const receiptNames = besideNames.filter((name) => besideRecord[name].inReceipts);

const besideShape = Object.fromEntries(
  besideNames.map((name) => [name, z.exactOptional(besideRecord[name].schema)]),
) as {
  readonly [Name in BesideName]: z.ZodExactOptional<(typeof besideRecord)[Name]["schema"]>;
};

/** Reads the fields beside a record from the object that contains the record. */
export const besideSchema: CompleteSchema<BesideFields> = complete(z.object(besideShape));

export function splitRemap(remap: RemapRecord): { readonly record: RecordFields; readonly beside: BesideFields } {
  const record = { ...remap };
  for (const name of besideNames) delete record[name];
  return { record, beside: Object.fromEntries(besideNames.map((name) => [name, remap[name]])) };
}

/** A receipt has several remaps. For each field, it has the values by the remap's id. */
export type ReceiptFields = Readonly<Record<string, Readonly<Record<string, unknown>> | undefined>>;

export const receiptFieldsSchema: z.ZodType<ReceiptFields> = z.object(
  Object.fromEntries(receiptNames.map((name) => [name, z.record(text, z.unknown()).optional()])),
);

export function receiptFieldsOf(remaps: readonly RemapRecord[]): ReceiptFields {
  return Object.fromEntries(
    receiptNames.flatMap((name) => {
      const values = remaps.flatMap((remap) => (remap[name] === undefined ? [] : [[remap.id, remap[name]]]));
      return values.length === 0 ? [] : [[name, Object.fromEntries(values)]];
    }),
  );
}

/** Reverses {@link receiptFieldsOf} for one remap. @throws ZodError */
export function besideFieldsIn(fields: ReceiptFields, id: string): BesideFields {
  const values = receiptNames.map((name) => [name, fields[name]?.[id]]);
  return besideSchema.parse(Object.fromEntries(values.filter(([, value]) => value !== undefined)));
}
