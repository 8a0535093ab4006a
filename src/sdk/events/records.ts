/**
 * Stores facts about single events of a durable subscription. A subscriber may write nothing in NATS but consumers, so each
 * record is the description of a consumer that delivers nothing: `KIND_SEQUENCE_INDEX-NAME@USER`.
 *
 * NATS can't compare and swap a description. So each fact that another process may write meanwhile has a record of its own.
 */
import { type ApiError, type ConsumerInfo, ErrorCode, type NatsConnection, NatsError } from "nats";
import { z } from "zod";
import { type Durable, describeConsumer, silentSubject, suffixOf, unlessAbsent } from "./durable.ts";

export interface Place {
  /** The event's message, or 0 for a gap that the reader has found. */
  readonly sequence: number;
  /** Among the events of that message. */
  readonly index: number;
  /** When NATS stored the message. It tells the message from a later one with the same sequence. */
  readonly atMs: number;
}

const eventRecord = z.object({
  atMs: z.number(),
  changedAtMs: z.number(),
  /** How often the subscriber has got the event. */
  attempts: z.int(),
  reason: z.string().optional(),
  /** A copy, because the stream will remove the event. Absent if it is too large. */
  message: z.unknown().optional(),
});

/** Written by the process that handles the event. */
const attemptRecord = eventRecord.extend({
  /**
   * - `running`: the process is still at the event, if the record is recent.
   * - `handled`: it has succeeded, after it gave the batch to other replicas.
   */
  state: z.enum(["running", "failed", "crashed", "handled"]),
  /** The loop has ended at the event without a call of `retry`. Version 0.7.0 does not store that. */
  hasLoopEnded: z.boolean().optional(),
  /** In a `redelivery`: the `changedAtMs` of the record `aside` that it is for. */
  setAsideAtMs: z.number().optional(),
});

const schemas = {
  failed: attemptRecord,
  /** A user's request for an event that is set aside. It then counts the new attempts, as `failed` has counted the first ones. */
  redelivery: attemptRecord,
  /** Written by a subscriber or an operator. */
  aside: eventRecord,
  /** Written by the replica that holds the batch. */
  batch: z.object({
    atMs: z.number(),
    /** The events before this index are done, except those in `open`. */
    next: z.int(),
    open: z.array(z.int()),
    /** NATS's count of the batch's deliveries. */
    delivery: z.int(),
    /** `trying`: the subscriber has got the event `next`. `blocked`: that event has failed, and got no record. */
    state: z.enum(["trying", "blocked"]).optional(),
  }),
};

export type RecordKind = keyof typeof schemas;
export type StoredRecord<Kind extends RecordKind> = z.infer<(typeof schemas)[Kind]>;

/** The kinds that count attempts. */
export type AttemptKind = "failed" | "redelivery";

/** A request lapses when somebody sets its event aside again. A process that is at the event may still rewrite its record then. */
export function isRequested(
  aside: StoredRecord<"aside">,
  request: StoredRecord<"redelivery"> | undefined,
): request is StoredRecord<"redelivery"> {
  return request?.setAsideAtMs === aside.changedAtMs;
}

export interface RecordName extends Omit<Place, "atMs"> {
  readonly kind: RecordKind;
}

/** Of each kind, for one subscription. In a cluster of NATS servers, each consumer has a consensus group. */
export const recordsMax = 100;

const nameForm = /^(failed|aside|batch)_(\d+)_(\d+)-(.+)$/;
/**
 * A `redelivery` has the name of a `failed`, and this after it. Version 0.7.0 then takes it for a record of another subscription,
 * and leaves it alone. It would list a name of a new form as a consumer of some NATS client.
 */
const redeliveryEnding = "+redelivery";

/** `suffix` names the subscription. Undefined if the consumer is no record. */
export function parseRecordName(consumer: string): (RecordName & { readonly suffix: string }) | undefined {
  const [, kind, sequence, index, suffix] = nameForm.exec(consumer) ?? [];
  if (suffix === undefined) return undefined;
  const place = { sequence: Number(sequence), index: Number(index) };
  if (suffix.endsWith(redeliveryEnding))
    return { ...place, kind: "redelivery", suffix: suffix.slice(0, -redeliveryEnding.length) };
  return { ...place, kind: kind as RecordKind, suffix };
}

export function parseRecord<Kind extends RecordKind>(
  kind: Kind,
  consumer: ConsumerInfo | undefined,
): StoredRecord<Kind> | undefined {
  try {
    return schemas[kind].parse(JSON.parse(consumer?.config.description ?? "")) as StoredRecord<Kind>;
  } catch {
    return undefined;
  }
}

export class Records {
  readonly durable: Durable;
  readonly #connection: NatsConnection;
  readonly #suffix: string;
  #isRefused = false;

  constructor(durable: Durable, connection: NatsConnection) {
    this.durable = durable;
    this.#connection = connection;
    this.#suffix = suffixOf(durable);
  }

  /** A cluster of version 0.5.0 does not permit the list, so nobody could find or count records. */
  get isRefused(): boolean {
    return this.#isRefused;
  }

  async list(): Promise<readonly RecordName[]> {
    try {
      const names = this.#isRefused ? [] : await consumerNames(this.#connection, this.durable.stream);
      return names.flatMap((name) => parseRecordName(name) ?? []).filter(({ suffix }) => suffix === this.#suffix);
    } catch (error) {
      if (!(error instanceof NatsError) || error.code !== ErrorCode.PermissionsViolation) throw error;
      this.#isRefused = true;
      return [];
    }
  }

  async read<Kind extends RecordKind>(
    kind: Kind,
    place: Omit<Place, "atMs"> & Partial<Place>,
  ): Promise<StoredRecord<Kind> | undefined> {
    const { manager, stream } = this.durable;
    const record = parseRecord(
      kind,
      await unlessAbsent(manager.consumers.info(stream, this.#nameOf({ ...place, kind }))),
    );
    return place.atMs === undefined || record?.atMs === place.atMs ? record : undefined;
  }

  /** Returns false if there is no room for a further record. */
  async write<Kind extends RecordKind>(
    kind: Kind,
    place: Place,
    record: Omit<StoredRecord<Kind>, "atMs">,
  ): Promise<boolean> {
    const { stream } = this.durable;
    const consumer = { name: this.#nameOf({ ...place, kind }), subject: silentSubject(stream) };
    return await describeConsumer(this.durable, consumer, JSON.stringify({ ...record, atMs: place.atMs }), async () => {
      const others = (await this.list()).filter((name) => name.kind === kind);
      return others.length < recordsMax && !this.#isRefused;
    });
  }

  /** Returns false if there was none. */
  async remove(name: RecordName): Promise<boolean> {
    const { manager, stream } = this.durable;
    return (await unlessAbsent(manager.consumers.delete(stream, this.#nameOf(name)))) ?? false;
  }

  /** Forgets an event that is set aside. A reader that has not passed it yet takes it for handled. */
  async removeAside(place: Omit<Place, "atMs">): Promise<boolean> {
    const failed = await this.read("failed", place);
    // A reader removes `failed` when it passes the event. A gap may have been replaced by another one before that.
    if (place.sequence === 0) await this.remove({ ...place, kind: "failed" });
    else if (failed) await this.write("failed", { ...place, atMs: failed.atMs }, { ...failed, state: "handled" });
    return await this.remove({ ...place, kind: "aside" });
  }

  #nameOf({ kind, sequence, index }: RecordName): string {
    const rest = `${sequence}_${index}-${this.#suffix}`;
    return kind === "redelivery" ? `failed_${rest}${redeliveryEnding}` : `${kind}_${rest}`;
  }
}

const namesTimeoutMs = 5_000;

/** The client has only the full list, which waits for servers that are down, and then leaves their consumers out. */
async function consumerNames(connection: NatsConnection, stream: string): Promise<readonly string[]> {
  for (const names: string[] = []; ;) {
    const request = JSON.stringify({ offset: names.length });
    const answer = await connection.request(`$JS.API.CONSUMER.NAMES.${stream}`, request, { timeout: namesTimeoutMs });
    const { consumers, total = 0, error } = answer.json<{ consumers?: string[]; total?: number; error?: ApiError }>();
    if (error) throw Object.assign(new NatsError(error.description, String(error.code)), { api_error: error });
    names.push(...(consumers ?? []));
    if (!consumers?.length || names.length >= total) return names;
  }
}
