/**
 * LookupFlows of a tracker. Keys go from the request's columns directly to the shards' tables, and answers to the
 * response's columns. Without an object for each key, a look-up of thousands of keys blocks other calls only briefly.
 */

import type { LookupFlowsRequest, LookupFlowsResponse } from "../../cluster/gen/baton/v1/tracker.ts";
import { movingReason } from "../../cluster/rpc/client/tracker-queries.ts";
import { decode } from "../../cluster/rpc/codec/fields.ts";
import { readPositions } from "../../cluster/rpc/codec/flow-codec.ts";
import { readLayoutMap } from "../../cluster/rpc/codec/layout-codec.ts";
import { AnswerRows, lookupResponse, readAnswerColumns } from "../../cluster/rpc/codec/lookup-answers.ts";
import { type AskedKeys, askedKey, keysOf, readLookupKeys } from "../../cluster/rpc/codec/lookup-keys.ts";
import type { CallContext } from "../../cluster/rpc/server/handler.ts";
import type { Result } from "../../core/api/result.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import { keyWords } from "../../core/flow/flow-words.ts";
import { slotOfWords } from "../../core/flow/key-digest.ts";
import { type LayoutMap, layoutOf, layoutsMax, shardOfBucket } from "../../core/flow/layout.ts";
import type { AddressFlows, FoundPlace } from "../address-flows.ts";
import type { ShardReplica } from "../replica.ts";
import type { Tracker } from "../tracker.ts";
import { checkLayout, replicaFor, waitForPositions } from "./tracker-wait.ts";

export async function lookUp(
  tracker: Tracker,
  request: LookupFlowsRequest,
  context: CallContext,
  onLookup: (keys: number) => void,
): Promise<Result<LookupFlowsResponse>> {
  const read = decode(() => ({
    asked: readLookupKeys(request),
    atLeast: readPositions("at_least", request.atLeast),
    layouts: readLayoutMap("layouts", request.layouts, layoutsMax),
  }));
  if (!read.ok) return { ok: false, error: { code: "INVALID_ARGUMENT", message: read.error } };
  const { asked, atLeast, layouts } = read.value;
  onLookup(asked.places.length);
  for (const address of asked.addresses) checkLayout(tracker, address, layoutOf(layouts, address));
  const shards = shardsOfKeys(asked, layouts, tracker.shards);
  const concerned = new Set([...shards.now, ...shards.before]);
  concerned.delete(none);
  const held = concerned.values().some((shard) => tracker.replica(shard) !== undefined);
  if (!held) for (const shard of concerned) replicaFor(tracker, shard);
  const behind = await waitForPositions(
    tracker,
    atLeast.filter(({ shard }) => concerned.has(shard)),
    context,
  );
  const columns = answersTo(asked, shards, new Sources(tracker, asked, new Set(behind.map(({ shard }) => shard))));
  if (request.columns !== undefined) return { ok: true, value: { answers: [], columns } };
  return { ok: true, value: lookupResponse(request, readAnswerColumns(keysOf(asked), columns)) };
}

/** The flows of one public address in one shard, or the reason why this tracker does not know them. */
type Source =
  | { readonly kind: "unknown"; readonly reason: string }
  | {
      readonly kind: "known";
      readonly replica: ShardReplica;
      readonly flows: AddressFlows;
      /** Why a flow that is not found may exist all the same. Undefined: it is certainly absent. */
      readonly doubt: string | undefined;
    };

const none = -1;

/** For each key, the shard that it belongs to, and the shard where it may still be, or {@link none}. */
interface ShardsOfKeys {
  readonly now: Int32Array;
  readonly before: Int32Array;
}

function shardsOfKeys({ addresses, places, words }: AskedKeys, layouts: LayoutMap, shards: number): ShardsOfKeys {
  const now = new Int32Array(places.length);
  const before = new Int32Array(places.length).fill(none);
  const known = addresses.map((address) => ({
    address,
    layout: layoutOf(layouts, address),
    first: shardOfBucket(address, 0, shards),
  }));
  for (let row = 0; row < places.length; row++) {
    const { address, layout, first } = known[places[row] ?? -1] as (typeof known)[number];
    const { buckets, before: former = buckets } = layout;
    const slot = buckets === 1 && former === 1 ? 0 : slotOfWords(address, words, keyWords * row);
    now[row] = (first + (slot % buckets)) % shards;
    const was = (first + (slot % former)) % shards;
    if (was !== now[row]) before[row] = was;
  }
  return { now, before };
}

/** Creates the source for an address and shard once, because many keys share it. */
class Sources {
  readonly #tracker: Tracker;
  readonly #asked: AskedKeys;
  readonly #behind: ReadonlySet<number>;
  readonly #known: Map<number, Source>[];

  constructor(tracker: Tracker, asked: AskedKeys, behind: ReadonlySet<number>) {
    this.#tracker = tracker;
    this.#asked = asked;
    this.#behind = behind;
    this.#known = asked.addresses.map(() => new Map());
  }

  of(row: number, shard: number): Source {
    const place = this.#asked.places[row] ?? -1;
    let source = this.#known[place]?.get(shard);
    if (source === undefined) {
      source = sourceOf(this.#tracker, this.#asked.addresses[place] as IpAddress, shard, this.#behind);
      this.#known[place]?.set(shard, source);
    }
    return source;
  }
}

function answersTo(asked: AskedKeys, { now, before }: ShardsOfKeys, sources: Sources): AnswerRows {
  const answers = new AnswerRows(asked.places.length);
  for (let row = 0; row < asked.places.length; row++) {
    const source = sources.of(row, now[row] ?? none);
    const former = before[row] ?? none;
    if (former !== none) answerMoving(asked, row, [source, sources.of(row, former)], answers);
    else if (source.kind === "unknown") answers.unknown(row, source.reason);
    else {
      const place = source.flows.find(asked.words, keyWords * row);
      if (place === undefined) answerWithout(source, asked, row, answers);
      else answers.owned(row, place);
    }
  }
  return answers;
}

/**
 * Answers for a key that moves to another shard. While its flow moves, each shard may lack it at the moment of its
 * answer. Neither shard can therefore say that the flow is absent or has ended.
 */
function answerMoving(asked: AskedKeys, row: number, sources: readonly Source[], answers: AnswerRows): void {
  const found = sources.flatMap((source) =>
    source.kind === "known" ? (source.flows.find(asked.words, keyWords * row) ?? []) : [],
  );
  const [first, second] = found;
  if (first === undefined) answers.unknown(row, movingReason);
  else answers.owned(row, second !== undefined && isYounger(second, first) ? second : first);
}

/** Compares the flows of two owners that both report the key. */
function isYounger(one: FoundPlace, other: FoundPlace): boolean {
  return one.slab.factsAt(one.slot).generation > other.slab.factsAt(other.slot).generation;
}

/** Answers for a key without a live flow. */
function answerWithout(
  { replica: { table }, doubt }: Source & { kind: "known" },
  asked: AskedKeys,
  row: number,
  answers: AnswerRows,
): void {
  const ended = table.ended(askedKey(asked, row));
  if (ended.kind === "closed") answers.closed(row, ended.owner, table.sequence);
  else if (ended.kind === "elsewhere") answers.unknown(row, "the flow belongs to another bucket of its address");
  else if (doubt === undefined) answers.absent(row, table.sequence);
  else answers.unknown(row, doubt);
}

function sourceOf(tracker: Tracker, address: IpAddress, shard: number, behind: ReadonlySet<number>): Source {
  const replica = tracker.replica(shard);
  if (replica === undefined) return { kind: "unknown", reason: `shard ${shard} is served by another tracker` };
  if (behind.has(shard)) return { kind: "unknown", reason: `shard ${shard} has not reached the requested position` };
  return { kind: "known", replica, flows: replica.table.at(address), doubt: doubtOf(tracker, replica) };
}

function doubtOf(tracker: Tracker, replica: ShardReplica): string | undefined {
  const { shard, lag } = replica;
  if (!replica.complete) return `shard ${shard} is incomplete until snapshots arrive`;
  if (tracker.isUpToDate(shard)) return undefined;
  return `shard ${shard} is behind by ${lag === undefined ? "an unknown number of" : lag} messages`;
}
