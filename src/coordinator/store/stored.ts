/**
 * The coordinators' records in the store: their keys, their JSON format, and the validation of everything that is read.
 *
 * Keys: `lease.<term>`, `accepted.<term>`, `remap.<id>.<step>`, `evacuation.<id>.<step>`, `inventory.<n>`,
 * `history.<term>.<n>`. Each is created once; only a lease is written again, when it is renewed. The record with the highest step is the current state
 * of a remap or an evacuation. Coordinators ignore keys of a kind that their version does not know. The inventory is
 * the result of applying its entries in the order of n. `accepted.<term>` says that an operator accepted the node
 * states of all terms up to this one, so that leaders may replace them.
 */

import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { evacuationPhases, isOpen, moveStates } from "../../core/api/evacuation.ts";
import { storedCheck, storedPort } from "../../core/api/option.ts";
import { storedPolicy } from "../../core/api/policy.ts";
import type { EvacuationRecord } from "../../core/evacuation/progress.ts";
import type { InventoryEntry, NodeRecord, SettingsEntry } from "../../core/inventory/inventory.ts";
import { hasEnded } from "../../core/remap/phase.ts";
import type { RemapRecord } from "../../core/remap/record.ts";
import { withRetirementAsStage, withRetirementInDrain } from "../../core/remap/retirement.ts";
import type { StoredAudit } from "../dependencies.ts";
import { compatibleRemap } from "./compatible-remap.ts";
import { withEarlierPolicy, withEarlierSettings } from "./later-settings.ts";
import {
  besideFieldsIn,
  besideSchema,
  receiptFieldsOf,
  receiptFieldsSchema,
  recordSchema,
  splitRemap,
} from "./remap-schema.ts";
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
import type { StoredStep } from "./stored-steps.ts";
import { withoutUnknown } from "./unknown-settings.ts";

/** Fields of later versions are dropped. */
const evacuationRecord: CompleteSchema<EvacuationRecord> = complete(
  z.object({
    id: text,
    step: z.int().min(1),
    storedAtMs: z.number(),
    idempotencyKey: text,
    replaces: z.exactOptional(text),
    hostingBoot: z.exactOptional(text),
    inverseOf: z.exactOptional(z.array(text)),
    obstacle: z.exactOptional(z.string()),
    drain: z.exactOptional(
      z.object({
        ignorePorts: z.array(portRange),
        serverPorts: z.array(storedPort),
        changedCordon: z.boolean(),
        overruled: trueOrAbsent,
      }),
    ),
    source: text,
    phase: z.enum(evacuationPhases),
    requestedBy: text,
    startedAtMs: z.number(),
    parallel: z.int().min(1),
    policy: storedPolicy,
    moves: z.array(
      z.object({
        address,
        target: text,
        state: z.enum(moveStates),
        remap: z.exactOptional(text),
        error: z.exactOptional(error),
        adopted: trueOrAbsent,
      }),
    ),
    inUse: z.exactOptional(z.string()),
    stopReason: z.exactOptional(z.string()),
    undo: trueOrAbsent,
  }),
);

const settingsEntry = z.strictObject({
  kind: z.literal("address-settings"),
  address,
  settings: z.strictObject({
    group: z.exactOptional(text),
    standbys: z.exactOptional(z.array(text)),
    standbyPrefix: z.exactOptional(text),
    checks: z.exactOptional(z.array(storedCheck)),
    onFailover: z.exactOptional(z.literal("cut")),
  }),
  revision: z.exactOptional(z.number()),
});

const inventoryEntry: CompleteSchema<InventoryEntry> = complete(
  z.discriminatedUnion("kind", [
    z.strictObject({
      kind: z.literal("address-set"),
      record: z.strictObject({
        address,
        ...place,
        generation: big,
        ports: z.exactOptional(z.array(z.strictObject({ port: storedPort, ...place })).min(1)),
        edge,
      }),
    }),
    z.strictObject({ kind: z.literal("address-removed"), address, generation: big }),
    z.strictObject({
      kind: z.literal("node-set"),
      record: z.strictObject({
        name: text,
        kind: z.enum(["agent", "gateway"]),
        privateAddresses: z.array(address),
        version: text,
        firstSeenMs: z.number(),
        host: z.exactOptional(
          z.object({ addresses: z.array(address), linkAddresses: z.array(text), otherLinkAddresses: z.array(text) }),
        ),
      }),
    }),
    z.strictObject({ kind: z.literal("node-removed"), name: text }),
    settingsEntry,
    z.strictObject({ kind: z.literal("cordon"), name: text, cordoned: z.boolean() }),
  ]),
);

const lease = z.strictObject({
  leader: text,
  endpoint: text,
  /** Random id of this lease. */
  process: text,
  /** Incremented with every renewal. */
  beat: count,
  released: z.boolean(),
});
export type Lease = z.infer<typeof lease>;

/** What every leader stores first, and again when it has adopted records. Fields of later versions are dropped. */
const history = z.object({
  /** Random id of the store. A backup keeps it, and an emptied store gets a new one. */
  store: text,
  /** The newest write of each earlier lease whose effect the store has; see ../election/write-position.ts. */
  marks: z.array(z.object({ term: big, lease: text, writes: count })).readonly(),
  /** When a leader last adopted records from the nodes, and for how many addresses. */
  adopted: z.exactOptional(z.object({ atMs: z.number(), addresses: count })),
});
export type History = z.infer<typeof history>;

/** See stored-restores.ts. */
const restore = z.object({
  id: text,
  /** Members find the restored host only after an operator has run `baton reconnect`. */
  needsReconnect: z.boolean(),
  /** Addresses of the control hosts that the restore replaces, and names of nodes on them. */
  lost: z.array(text).readonly(),
});
export type Restore = z.infer<typeof restore>;

/** The records about one address; see ../adoption/receipt.ts. */
const addressRecords = z.object({
  entry: inventoryEntry,
  settings: z.exactOptional(settingsEntry),
  remaps: z.array(recordSchema),
});
type AddressRecords = {
  readonly entry: InventoryEntry;
  readonly settings?: SettingsEntry;
  readonly remaps: readonly RemapRecord[];
};

export const leaseKey = (term: bigint): string => `lease.${term}`;
export const acceptedKey = (term: bigint): string => `accepted.${term}`;
export const remapKey = (id: string, step: number): string => `remap.${id}.${step}`;
export const evacuationKey = (id: string, step: number): string => `evacuation.${id}.${step}`;
export const historyKey = (term: bigint, n: number): string => `history.${term}.${n}`;
export const inventoryKey = (n: number): string => `inventory.${n}`;

/** The operator's action that caused the write. */
const storedAudit = z.object({
  action: z.string().regex(/^[a-z-]{1,64}$/),
  entry: z.record(text, z.union([text, z.number(), z.null()])),
  atMs: z.number(),
});

/**
 * Keys of the leaders' records, which may include an operator's action. Leases and other components' keys don't match.
 */
export function isOwnKey(key: string): boolean {
  return /^(remap|evacuation|inventory|accepted|history)\./.test(key);
}

/** A leader's `writer` ends with its term. 0 for any other. */
export function termOfWriter(writer: string): bigint {
  return BigInt(/ (\d{1,20})$/.exec(writer)?.[1] ?? 0);
}

/** `writer` makes the value differ from that of any other coordinator that tries to create the same key. */
export function encodeEntry(
  value: unknown,
  writer: string,
  audit?: StoredAudit,
  write?: number,
  earlier: unknown = value,
): Uint8Array {
  return encode({ writer, value: earlier, audit, write, ...laterForm(value, earlier) });
}

/** Versions up to 0.6.0 refuse a node's record with a `host`, so that field stands beside the value. */
export function encodeNodeEntry({ host, ...record }: NodeRecord, writer: string, audit?: StoredAudit): Uint8Array {
  return encode({ writer, value: { kind: "node-set", record }, audit, host });
}

/** Versions up to 0.7.0 refuse settings with a `revision` or a `standbyPrefix`, so those fields stand beside the value. */
export function encodeSettingsEntry(
  { revision, ...entry }: SettingsEntry,
  writer: string,
  audit?: StoredAudit,
  write?: number,
): Uint8Array {
  const { standbyPrefix, ...settings } = entry.settings;
  const later = { ...entry, settings };
  const earlier = withEarlierSettings(later);
  return encode({ writer, value: earlier, audit, write, ...laterForm(later, earlier), standbyPrefix, revision });
}

/** Version 0.3.0 reads `earlier`, and ignores `later`; see later-settings.ts. */
function laterForm(later: unknown, earlier: unknown): { readonly later?: unknown } {
  return isDeepStrictEqual(later, earlier) ? {} : { later };
}

/**
 * Version 0.1.0 reads `value` and ignores `whole`, which is there only if it differs. Earlier versions also
 * ignore `group`, `sourceRetiring`, and the fields beside the record (remap-schema.ts).
 */
export function encodeRemap(
  remap: RemapRecord,
  writer: string,
  audit?: StoredAudit,
  group?: readonly string[],
  write?: number,
): Uint8Array {
  const { record: later, beside } = splitRemap(withRetirementAsStage(remap));
  const record = hasEnded(remap) ? withEarlierPolicy(later) : later;
  const value = compatibleRemap(record);
  return encode({
    writer,
    value,
    audit,
    group,
    write,
    ...beside,
    sourceRetiring: remap.sourceRetiring,
    ...(!isDeepStrictEqual(value, record) && { whole: record }),
    ...laterForm(later, record),
  });
}

export function encodeAddressRecords({ entry, settings, remaps }: AddressRecords): Uint8Array {
  const records = remaps.map((remap) => {
    const { record } = splitRemap(withRetirementAsStage(remap));
    return hasEnded(remap) ? withEarlierPolicy(record) : record;
  });
  return encode({ entry, settings, remaps: records, ...receiptFieldsOf(remaps) });
}

export function encode(envelope: object): Uint8Array {
  const json = JSON.stringify(envelope, (_key, item) => (typeof item === "bigint" ? item.toString() : item));
  return Buffer.from(json);
}

export class StoredValueError extends Error {
  override readonly name = "StoredValueError";
}

/** A value as it is stored: the id of the leadership that wrote it, and an operator's action that caused it. */
export type Envelope = z.infer<typeof envelopeForm>;

const envelopeForm = z
  .object({
    writer: z.string(),
    value: z.unknown(),
    later: z.unknown().optional(),
    whole: z.unknown().optional(),
    host: z.unknown().optional(),
    standbyPrefix: z.unknown().optional(),
    audit: z.exactOptional(storedAudit),
    /** See src/core/remap/withdrawal.ts. */
    group: z.exactOptional(z.array(z.string())),
    /** Number of the write among those about addresses and remaps in its term. Versions up to 0.2.0 leave it out. */
    write: z.exactOptional(count),
    /** Of an address's settings. */
    revision: z.exactOptional(z.number()),
    sourceRetiring: trueOrAbsent,
  })
  .transform(({ later, whole, host, standbyPrefix, ...envelope }) => ({
    ...envelope,
    value: withField(withField(later ?? whole ?? envelope.value, "record", { host }), "settings", { standbyPrefix }),
  }));

/** Puts a field that stands beside the value back into its `part`. */
function withField(value: unknown, part: string, field: object): unknown {
  if (Object.values(field).includes(undefined)) return value;
  return { ...Object(value), [part]: { ...Object(value)[part], ...field } };
}

const utf8 = new TextDecoder();
const jsonOf = (data: Uint8Array): unknown => JSON.parse(utf8.decode(data));

/** Throws {@link StoredValueError}, as all functions below. */
export function readEnvelope(key: string, data: Uint8Array): Envelope {
  return readable(key, () => envelopeForm.parse(jsonOf(data)));
}

export function decodeLease(key: string, data: Uint8Array): Lease {
  return readable(key, () => lease.parse(readEnvelope(key, data).value));
}

/** `isHistory`: the record decides nothing any more, so settings of later versions are left out. */
export function decodeRemap(key: string, data: Uint8Array, isHistory = false): RemapRecord {
  return readable(key, () => {
    const json = jsonOf(data);
    const { value, sourceRetiring } = envelopeForm.parse(json);
    const record = withRetirementInDrain(parse(recordSchema, value, isHistory));
    return { ...record, ...besideSchema.parse(json), ...(sourceRetiring && { sourceRetiring }) };
  });
}

export function decodeEvacuation(key: string, data: Uint8Array, isHistory = false): EvacuationRecord {
  return readable(key, () => parse(evacuationRecord, readEnvelope(key, data).value, isHistory));
}

export function decodeInventoryEntry(key: string, value: unknown): InventoryEntry {
  return readable(key, () => inventoryEntry.parse(value));
}

export function decodeRestore(key: string, data: Uint8Array): Restore {
  return readable(key, () => restore.parse(readEnvelope(key, data).value));
}

export function decodeHistory(key: string, value: unknown): History {
  return readable(key, () => history.parse(value));
}

export function decodeAddressRecords(address: string, data: Uint8Array): AddressRecords {
  return readable(`the records of ${address}`, () => {
    const json = jsonOf(data);
    const { remaps, ...entries } = addressRecords.parse(json);
    const fields = receiptFieldsSchema.parse(json);
    return {
      ...entries,
      remaps: remaps.map((record) => ({ ...withRetirementInDrain(record), ...besideFieldsIn(fields, record.id) })),
    };
  });
}

/** What can be said of a remap's record before it is decoded. */
export function outlineOfRemap(value: unknown): Pick<StoredStep, "subject" | "ended" | "steeredGeneration"> {
  const record = value as Partial<RemapRecord> | null;
  const kind = record?.phase?.kind;
  const steered = record?.policy?.steer === "source" && { steeredGeneration: String(record.generation) };
  return { subject: String(record?.address), ended: kind === "completed" || kind === "aborted", ...steered };
}

/** What can be said of an evacuation's record before it is decoded. */
export function outlineOfEvacuation(value: unknown): Pick<StoredStep, "subject" | "ended" | "cordonOf"> {
  const record = value as Partial<EvacuationRecord> | null;
  return {
    subject: String(record?.id),
    ended: record?.phase !== undefined && !isOpen({ phase: record.phase }),
    ...(record?.drain?.changedCordon && { cordonOf: String(record.source) }),
  };
}

function parse<T>(schema: z.ZodType<T>, value: unknown, isHistory: boolean): T {
  return schema.safeParse(value).data ?? schema.parse(isHistory ? withoutUnknown(schema, value) : value);
}

function readable<T>(key: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    if (cause instanceof StoredValueError) throw cause;
    const reason = cause instanceof z.ZodError ? z.prettifyError(cause) : String(cause);
    throw new StoredValueError(
      `can't read ${key} from the store: ${reason}. It may have been written by a newer version of baton`,
    );
  }
}
