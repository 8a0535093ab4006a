/**
 * A key-value bucket in JetStream, by default the bucket `baton`.
 *
 * nats-server before 2.9.21 does not enforce the expected revision of an update on a replicated bucket (nats-server
 * issue 4320), nor that of a create on a deleted key. A claim is therefore always the creation of a key whose name is
 * used once.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { type JetStreamManager, type KV, KvWatchInclude, type NatsConnection, NatsError } from "nats";
import { sleep } from "../../runtime/retry.ts";
import { raiseConsumerLimit } from "./consumer-limit.ts";
import { type Created, type KvBucket, type KvChange, type KvExtent, markersKeptMs, type OnChange } from "./kv.ts";
import { pulledMessages } from "./kv-pull.ts";
import { apiCode, apiCodes, translated } from "./nats-fault.ts";
import { safeRemoval } from "./nats-version.ts";
import { raiseReplicas, replicasAt } from "./stream-copies.ts";

const bucketName = "baton";
/** Only the marker of a removed key has this header. */
const removalHeader = "KV-Operation";

/** Maximum time for which changes are processed before other work gets its turn. */
const sliceMs = 10;
/** Timeout of one request to the store. */
const requestTimeoutMs = 1_000;
const retryPauseMs = 50;
/** A create is repeated until it succeeds, so an older refusal has ended. */
const refusalValidMs = 2_000;
/** Maximum number of markers that one call removes. */
const markersAtOnce = 16;
/** Maximum number of markers that are remembered. Later watches find the others. */
const markersMax = 200_000;

export class NatsKvBucket implements KvBucket {
  readonly #kv: KV;
  readonly #connection: NatsConnection;
  readonly #name: string;
  /** Markers of removed keys that a watch has received, with the time, oldest first. */
  readonly #markers = new Map<string, number>();
  #refusedMs = Number.NEGATIVE_INFINITY;

  private constructor(kv: KV, connection: NatsConnection, name: string) {
    this.#kv = kv;
    this.#connection = connection;
    this.#name = name;
  }

  /** Creates the bucket if it does not exist, and gives it at least this many replicas. Throws BusError. */
  static async open(connection: NatsConnection, replicas: number, name: string = bucketName): Promise<NatsKvBucket> {
    const jetstream = connection.jetstream({ timeout: requestTimeoutMs });
    const copies = await replicasAt(connection, replicas);
    const findOrCreate = (): Promise<KV> => jetstream.views.kv(name, { history: 1, replicas: copies });
    const opened = findOrCreate().catch((error: unknown) => {
      // The server also reports an overlap if another coordinator creates this bucket at the same moment.
      if (apiCode(error) !== apiCodes.subjectsOverlap) throw error;
      return findOrCreate();
    });
    const bucket = new NatsKvBucket(await translated("open the key-value bucket", opened), connection, name);
    await raiseReplicas(connection, bucket.#stream, copies);
    await raiseConsumerLimit(connection, bucket.#stream);
    return bucket;
  }

  /**
   * Opens an existing bucket, for processes that don't decide its number of replicas. Throws BusError, also if the bucket
   * does not exist.
   */
  static async bind(
    connection: NatsConnection,
    name: string = bucketName,
    timeoutMs: number = requestTimeoutMs,
  ): Promise<NatsKvBucket> {
    const jetstream = connection.jetstream({ timeout: timeoutMs });
    const bound = async (): Promise<KV> => {
      const kv = await jetstream.views.kv(name, { bindOnly: true });
      // The client does not notice a missing bucket when it binds.
      await kv.status();
      return kv;
    };
    const kv = await translated("find the key-value bucket that coordinators create", bound());
    return new NatsKvBucket(kv, connection, name);
  }

  /** Whether the server refuses to create keys, because it has reached the limit of its storage. */
  get isOutOfStorage(): boolean {
    return performance.now() - this.#refusedMs < refusalValidMs;
  }

  /** After a lost answer it reads the key to find out whether the create succeeded. */
  async create(key: string, value: Uint8Array, signal: AbortSignal): Promise<Created> {
    for (let unsure = false; ; unsure = true) {
      signal.throwIfAborted();
      try {
        await this.#kv.put(key, value, { previousSeq: 0 });
        return { kind: "created" };
      } catch (error) {
        if (!(error instanceof NatsError)) throw error;
        if (apiCode(error) === apiCodes.insufficientResources) this.#refusedMs = performance.now();
        if (apiCode(error) === apiCodes.wrongLastSequence) {
          const found = unsure ? await this.#stored(key, value) : "other";
          if (found !== "unknown") return found === "other" ? { kind: "taken" } : found;
        }
        await sleep(retryPauseMs, signal);
      }
    }
  }

  /** Asks the leader of the bucket's stream: a direct read may be answered by a replica that does not have the newest value yet. */
  async read(key: string): Promise<Required<KvChange> | undefined> {
    try {
      const { streams } = await this.#manager();
      const { data, seq } = await streams.getMessage(this.#stream, { last_by_subj: this.#subjectOf(key) });
      return { key, value: data, revision: seq };
    } catch (error) {
      if (!(error instanceof NatsError)) throw error;
      return undefined;
    }
  }

  async renew(key: string, value: Uint8Array): Promise<boolean> {
    try {
      await this.#kv.put(key, value);
      return true;
    } catch (error) {
      if (!(error instanceof NatsError)) throw error;
      return false;
    }
  }

  async remove(keys: readonly string[], signal: AbortSignal): Promise<void> {
    for (const key of keys) {
      signal.throwIfAborted();
      // Not `purge`: nats-server 2.9.10 then moves every watcher ahead to the marker, past changes that it has not received.
      await translated(`remove the key ${key}`, this.#kv.delete(key));
    }
  }

  async watch(onChange: OnChange, onComplete: () => void, signal: AbortSignal, keys = ">"): Promise<void> {
    await this.#pass(this.#pushed(keys, onComplete, signal), onChange);
  }

  async watchAll(onChange: OnChange, onComplete: () => void, signal: AbortSignal): Promise<void> {
    await this.#pass(this.#pulled(onComplete, signal), onChange);
  }

  async #pass(changes: AsyncIterable<KvChange>, onChange: OnChange): Promise<void> {
    let endMs = performance.now() + sliceMs;
    for await (const change of changes) {
      if (change.value === undefined) this.#noteMarker(change.key);
      onChange(change);
      if (performance.now() < endMs) continue;
      await nextTurn();
      endMs = performance.now() + sliceMs;
    }
  }

  async *#pulled(onComplete: () => void, signal: AbortSignal): AsyncGenerator<KvChange> {
    const jetstream = this.#connection.jetstream({ timeout: requestTimeoutMs });
    const source = { stream: this.#stream, subjects: this.#subjectOf(">") };
    const prefixLength = this.#subjectOf("").length;
    for await (const { subject, data, seq, headers } of pulledMessages(jetstream, source, onComplete, signal)) {
      const key = subject.slice(prefixLength);
      yield headers?.has(removalHeader) ? { key, revision: seq } : { key, value: data, revision: seq };
    }
  }

  async *#pushed(keys: string, onComplete: () => void, signal: AbortSignal): AsyncGenerator<KvChange> {
    // The client calls back at the right place among the changes, or, if all have come by then, before the first.
    let begun = false;
    let complete = false;
    const initializedFn = (): void => {
      complete = true;
      if (begun) onComplete();
    };
    // The bucket keeps one value of each key. To pick the newest of 100,000 keys, a server takes longer than a request may.
    const changes = await this.#kv.watch({ key: keys, include: KvWatchInclude.AllHistory, initializedFn });
    begun = true;
    let left = complete ? changes.getPending() : -1;
    if (left === 0) onComplete();
    const stop = (): void => changes.stop();
    signal.addEventListener("abort", stop, { once: true });
    if (signal.aborted) stop();
    try {
      for await (const { key, value, revision, operation } of changes) {
        yield operation === "PUT" ? { key, value, revision } : { key, revision };
        if (left > 0 && --left === 0) onComplete();
      }
    } catch (error) {
      if (!(error instanceof NatsError)) throw error;
    } finally {
      signal.removeEventListener("abort", stop);
      changes.stop();
    }
  }

  /** Asks the server that leads the stream. */
  async extent(): Promise<KvExtent> {
    const { state } = await (await this.#manager()).streams.info(this.#stream);
    return { keys: state.num_subjects ?? 0, revision: state.last_seq };
  }

  get #stream(): string {
    return `KV_${this.#name}`;
  }

  #subjectOf(key: string): string {
    return `$KV.${this.#name}.${key}`;
  }

  #noteMarker(key: string): void {
    if (this.#markers.size < markersMax) this.#markers.set(key, performance.now());
  }

  async removeMarkers(keptMs = markersKeptMs): Promise<boolean> {
    const way = safeRemoval(this.#connection.info);
    if (way === "none") return false;
    const dueMs = performance.now() - keptMs;
    const due: string[] = [];
    for (const [key, atMs] of this.#markers) {
      if (atMs > dueMs || due.length === markersAtOnce) break;
      due.push(key);
    }
    if (due.length === 0) return false;
    const { streams } = await this.#manager();
    const remove = async (key: string): Promise<void> => {
      const filter = this.#subjectOf(key);
      const removal =
        way === "by-subject" ? streams.purge(this.#stream, { filter }) : this.#deleteMessage(streams, filter);
      await translated<unknown>(`remove the marker of ${key}`, removal);
      this.#markers.delete(key);
    };
    await Promise.all(due.map(remove));
    return due.length === markersAtOnce;
  }

  async #deleteMessage(streams: JetStreamManager["streams"], subject: string): Promise<void> {
    try {
      const { seq } = await streams.getMessage(this.#stream, { last_by_subj: subject });
      await streams.deleteMessage(this.#stream, seq, false);
    } catch (error) {
      // An earlier leader has removed it.
      if (apiCode(error) !== apiCodes.messageNotFound) throw error;
    }
  }

  async #manager(): Promise<JetStreamManager> {
    return await this.#connection.jetstreamManager({ timeout: requestTimeoutMs, checkAPI: false });
  }

  /** Whether this value is stored under the key. */
  async #stored(key: string, value: Uint8Array): Promise<Created | "other" | "unknown"> {
    const found = await this.read(key);
    if (found === undefined) return "unknown";
    return Buffer.compare(found.value, value) === 0 ? { kind: "created" } : "other";
  }
}
