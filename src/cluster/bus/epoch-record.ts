/**
 * Format of the key `epoch.<n>` in the bucket `baton`: an assignment as JSON, which an operator can also write by hand.
 *
 *     { "epoch": 2,
 *       "members": [{ "name": "tracker1", "endpoint": "10.77.0.31:7410" }, …],
 *       "shards": [{ "primary": "tracker1", "standby": "tracker2", "pinned": true }, …],
 *       "buckets": { "203.0.113.10": { "buckets": 4, "generation": 1, "before": 1 } } }
 *
 * `shards` has one entry for each shard, in order. `standby`, `pinned` and `buckets` are optional. `buckets` lists the
 * addresses that have, or had, more than one bucket. `before` is present while flows may still be where the previous
 * layout put them. Unknown keys are ignored, so that later versions can add some.
 */
import { z } from "zod";
import { type Result, reject } from "../../core/api/result.ts";
import { type IpAddress, parseIpAddress } from "../../core/flow/address.ts";
import { shardsMax } from "../../core/flow/events.ts";
import { bucketsMax, type Layout, type LayoutMap, layoutGenerationMax, layoutsMax } from "../../core/flow/layout.ts";
import { type Assignment, holdersOf, type ShardHolders, type TrackerMember } from "../../core/placement/assignment.ts";
import { endpointField, nameOf } from "../../runtime/config-fields.ts";

/** By default, NATS accepts messages of up to 1 MiB. */
export const epochRecordBytesMax = 1_000_000;
/** Maximum number of trackers in a cluster. */
const epochMembersMax = 64;
const moveCharactersMax = 500;
const dateMsMax = 8.64e15;
export const epochKeys = "epoch.*";

const keyForm = /^epoch\.([1-9]\d{0,14})$/;
const name = nameOf("existing");

const bucketCount = z.int().min(1).max(bucketsMax);
const layout = z.object({
  buckets: bucketCount,
  generation: z.int().min(1).max(layoutGenerationMax),
  before: bucketCount.optional(),
});

const record = z.object({
  epoch: z.int().min(1),
  members: z
    .array(z.object({ name, endpoint: endpointField }))
    .min(1)
    .max(epochMembersMax),
  shards: z
    .array(z.object({ primary: name, standby: name.optional(), pinned: z.boolean().optional() }))
    .min(1)
    .max(shardsMax),
  buckets: z.record(z.string(), layout).optional(),
  // Only for display, so a fault here does not invalidate the assignment.
  lastMoves: z
    .record(z.string(), z.object({ atMs: z.int().min(0).max(dateMsMax), text: z.string().max(moveCharactersMax) }))
    .optional()
    .catch(undefined),
});

export function epochKey(epoch: bigint): string {
  return `epoch.${epoch}`;
}

/** The epoch's number in a key, or undefined if the key is not that of an epoch. */
export function epochOfKey(key: string): bigint | undefined {
  const number = keyForm.exec(key)?.[1];
  return number === undefined ? undefined : BigInt(number);
}

/** `writer` distinguishes this record from an identical one of another process. */
export function encodeEpoch({ epoch, holders, layouts, lastMoves }: Assignment, writer: string): Uint8Array {
  const members = new Map(
    holders.flatMap((_, shard) => holdersOf({ epoch, holders }, shard)).map((it) => [it.name, it]),
  );
  const shards = holders.map(({ primary, standby, pinned }) => ({
    primary: primary.name,
    ...(standby !== undefined && { standby: standby.name }),
    ...(pinned && { pinned }),
  }));
  const list = [...members.values()].map(({ name, endpoint }) => ({ name, endpoint }));
  const buckets = layouts !== undefined && layouts.size > 0 ? { buckets: Object.fromEntries(layouts) } : {};
  const moves = lastMoves && { lastMoves: Object.fromEntries(lastMoves) };
  return Buffer.from(JSON.stringify({ epoch: Number(epoch), members: list, shards, ...buckets, ...moves, writer }));
}

/** `shards` is the cluster's number of shards, which never changes. */
export function decodeEpoch(epoch: bigint, data: Uint8Array, shards: number): Result<Assignment, string> {
  if (data.length > epochRecordBytesMax)
    return reject(`the record has ${data.length} bytes; the maximum is ${epochRecordBytesMax}`);
  let json: unknown;
  try {
    json = JSON.parse(Buffer.from(data).toString("utf8"));
  } catch {
    return reject("not JSON");
  }
  const parsed = record.safeParse(json);
  if (!parsed.success) {
    const [issue] = parsed.error.issues;
    // The messages of this schema's own rules state only what is expected.
    const expected = issue?.code === "custom" || issue?.code === "invalid_format" ? "expected " : "";
    return reject(`${issue?.path.join(".") || "the record"}: ${expected}${issue?.message ?? "invalid"}`);
  }
  const { members, shards: entries, epoch: stated, lastMoves } = parsed.data;
  if (BigInt(stated) !== epoch) return reject(`epoch: expected ${epoch} as in the key, found ${stated}`);
  if (entries.length !== shards) return reject(`shards: expected ${shards} entries, found ${entries.length}`);
  const byName = new Map(members.map((member) => [member.name, member]));
  if (byName.size !== members.length) return reject("members: two members have the same name");
  if (new Set(members.map(({ endpoint }) => endpoint)).size !== members.length)
    return reject("members: two members have the same endpoint");
  const layouts = readLayouts(parsed.data.buckets ?? {}, shards);
  if (!layouts.ok) return layouts;
  const read = readHolders(epoch, entries, byName);
  if (!read.ok) return read;
  const moves = lastMoves && { lastMoves: new Map(Object.entries(lastMoves)) };
  return { ok: true, value: { ...read.value, ...(layouts.value.size > 0 && { layouts: layouts.value }), ...moves } };
}

function readLayouts(
  entries: Readonly<Record<string, z.infer<typeof layout>>>,
  shards: number,
): Result<LayoutMap, string> {
  const layouts = new Map<IpAddress, Layout>();
  const named = Object.entries(entries);
  if (named.length > layoutsMax)
    return reject(`buckets: expected at most ${layoutsMax} addresses, found ${named.length}`);
  for (const [text, { buckets, generation, before }] of named) {
    const address = parseIpAddress(text);
    if (address !== text) return reject(`buckets: expected addresses in their canonical form, found ${text}`);
    const most = Math.max(buckets, before ?? 1);
    if (most > shards)
      return reject(`buckets.${text}: expected at most ${shards} buckets, one for each shard, found ${most}`);
    layouts.set(address, { buckets, generation, ...(before !== undefined && { before }) });
  }
  return { ok: true, value: layouts };
}

type Entry = z.infer<typeof record>["shards"][number];

function readHolders(
  epoch: bigint,
  entries: readonly Entry[],
  members: ReadonlyMap<string, TrackerMember>,
): Result<Assignment, string> {
  const holders: ShardHolders[] = [];
  for (const [shard, entry] of entries.entries()) {
    const primary = members.get(entry.primary);
    if (primary === undefined) return reject(`shards.${shard}.primary: ${entry.primary} is not among the members`);
    const pinned = entry.pinned === true ? { pinned: true as const } : {};
    if (entry.standby === undefined) {
      holders.push({ primary, ...pinned });
      continue;
    }
    const standby = members.get(entry.standby);
    if (standby === undefined) return reject(`shards.${shard}.standby: ${entry.standby} is not among the members`);
    if (standby === primary) return reject(`shards.${shard}: primary and standby are the same member`);
    holders.push({ primary, standby, ...pinned });
  }
  return { ok: true, value: { epoch, holders } };
}
