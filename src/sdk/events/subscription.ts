/** Typed subscriptions to what baton publishes on NATS. */
import {
  type ConnectionOptions,
  type ConsumerMessages,
  connect,
  DeliverPolicy,
  type JsMsg,
  type NatsConnection,
  type OrderedConsumerOptions,
} from "nats";
import type { z } from "zod";
import { Identity } from "../../cluster/authority/identity.ts";
import {
  type AuditMessage,
  auditMessage,
  type ClusterMessage,
  clusterMessage,
  isKnownClusterEvent,
} from "../../cluster/bus/messages.ts";
import { credentialsOf } from "../../cluster/bus/nats-credentials.ts";
import { ServerPool } from "../../cluster/bus/server-pool.ts";
import { decodeFlowEventBatch } from "../../cluster/rpc/codec/flow-event-codec.ts";
import { type RemapMessage, remapMessage } from "../../core/api/remap-json.ts";
import { type FlowEventBatch, flowStreamName, flowSubject, flowSubjects } from "../../core/flow/events.ts";
import type { FlowRow } from "../../core/flow/flow.ts";

export interface EventsOptions extends Omit<ConnectionOptions, "servers"> {
  /** File with the identity that `baton users add` prints, for a secure cluster. */
  readonly identity?: string | undefined;
}

export interface SubscribeOptions {
  /**
   * The first message: the next one (`new`, the default), the newest of every remap, action, event or shard (`latest`), or
   * the oldest one that NATS still has (`all`). To continue after an interruption, pass the sequence of the last message
   * that was handled as `after`. `last` begins that many messages before the end of the stream.
   */
  readonly from?: "new" | "latest" | "all" | { readonly after: number } | { readonly since: Date } | Last;
  /** Ends the subscription. The iterator then throws the signal's reason. */
  readonly signal?: AbortSignal;
}

interface Last {
  readonly last: number;
}

type Start = NonNullable<SubscribeOptions["from"]>;

export interface Received<T> {
  readonly message: T;
  /** Position in the stream. */
  readonly sequence: number;
  readonly subject: string;
  /** When NATS stored it: milliseconds since the Unix epoch. */
  readonly atMs: number;
}

/** Rows can be iterated once more: they are decoded on each pass. */
export type FlowMessage = FlowEventBatch<Iterable<FlowRow>>;

/** NATS error: the stream does not exist. */
const streamNotFound = 404;

/** A connection to the NATS servers of a cluster. Release it with `await using` or `close()`. */
export class BatonEvents implements AsyncDisposable {
  readonly #connection: NatsConnection;
  readonly #subscriptions = new Set<ConsumerMessages>();

  private constructor(connection: NatsConnection) {
    this.#connection = connection;
    // The library leaves a consumer waiting if the connection ends during an attempt to restore it.
    void connection.closed().then(() => {
      for (const messages of this.#subscriptions) messages.stop();
    });
  }

  /**
   * `servers`: "host:port", as a list or separated by commas. Other options than `identity` are those of the package `nats`.
   * By default the connection is restored whenever it is lost. With `identity` the list may be empty: the coordinators
   * say which servers there are.
   */
  static async connect(
    servers: string | readonly string[],
    { identity, ...options }: EventsOptions = {},
  ): Promise<BatonEvents> {
    const list = typeof servers === "string" ? servers.split(",").map((server) => server.trim()) : [...servers];
    const defaults = { name: "baton/events", maxReconnectAttempts: -1 };
    if (identity === undefined) return new BatonEvents(await connect({ ...defaults, ...options, servers: list }));
    const person = Identity.follow(identity);
    const { PersonEndpoints } = await import("../../cluster/rpc/client/person-endpoints.ts");
    const learning = new PersonEndpoints(person);
    const learnt = learning.begin();
    const pool = new ServerPool(
      list.filter((server) => server !== ""),
      person,
    );
    // The subscriptions of a revoked person end with an error.
    const all = { ...defaults, ...credentialsOf(person), ignoreAuthErrorAbort: false, ...options };
    try {
      const connection = await connectToAny(pool, all, learnt);
      void connection.closed().then(() => learning[Symbol.dispose]());
      return new BatonEvents(connection);
    } catch (error) {
      learning[Symbol.dispose]();
      throw error;
    }
  }

  async close(): Promise<void> {
    await this.#connection.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Changes of remaps, or of the one with this id. */
  remaps(options: SubscribeOptions & { readonly id?: string } = {}): AsyncGenerator<Received<RemapMessage>, void> {
    return this.#read("BATON_REMAPS", `baton.remaps.${options.id ?? "*"}`, options, json(remapMessage));
  }

  /** Operators' actions that took effect, and refused calls. */
  audit(options: SubscribeOptions = {}): AsyncGenerator<Received<AuditMessage>, void> {
    return this.#read("BATON_AUDIT", "baton.audit.*", options, (received) => {
      const message = json(auditMessage)(received);
      // Trackers may publish refusals, and no other action.
      return received.subject === `baton.audit.${message.action}` ? message : undefined;
    });
  }

  /** Changes of members and shards, and moves of floating addresses. Skips events that this version does not know. */
  cluster(options: SubscribeOptions = {}): AsyncGenerator<Received<ClusterMessage>, void> {
    const read = json(clusterMessage);
    return this.#read("BATON_CLUSTER", "baton.cluster.*", options, (message) =>
      isKnownClusterEvent(message.subject.slice("baton.cluster.".length)) ? read(message) : undefined,
    );
  }

  /** Changes of connections in all shards, or in one. flow.proto says how to build the table of open connections. */
  flows(options: SubscribeOptions & { readonly shard?: number } = {}): AsyncGenerator<Received<FlowMessage>, void> {
    const subject = options.shard === undefined ? flowSubjects : flowSubject(options.shard);
    return this.#read(flowStreamName, subject, options, ({ data }) => {
      const batch = decodeFlowEventBatch(data);
      if (!batch.ok) throw new Error(batch.error);
      return batch.value;
    });
  }

  /** `read` returns undefined for messages to skip, and throws if a message is not valid. */
  async *#read<T>(
    stream: string,
    subject: string,
    { from = "new", signal }: SubscribeOptions,
    read: (message: JsMsg) => T | undefined,
  ): AsyncGenerator<Received<T>, void> {
    signal?.throwIfAborted();
    const messages = await this.#consume(stream, subject, from);
    const stop = (): void => void messages.close();
    signal?.addEventListener("abort", stop, { once: true });
    this.#subscriptions.add(messages);
    try {
      signal?.throwIfAborted();
      for await (const received of messages) {
        signal?.throwIfAborted();
        const message = valid(stream, received, read);
        const atMs = Math.round(received.info.timestampNanos / 1e6);
        if (message !== undefined) yield { message, sequence: received.seq, subject: received.subject, atMs };
      }
      signal?.throwIfAborted();
      const failure = this.#connection.isClosed() ? await this.#connection.closed() : undefined;
      if (failure instanceof Error) throw failure;
    } finally {
      signal?.removeEventListener("abort", stop);
      this.#subscriptions.delete(messages);
      messages.stop();
    }
  }

  async #lastSequence(stream: string): Promise<number> {
    const manager = await this.#connection.jetstreamManager();
    return (await manager.streams.info(stream)).state.last_seq;
  }

  async #consume(stream: string, subject: string, from: Start): Promise<ConsumerMessages> {
    try {
      // A sequence, not the policy `new`: that would skip what is published while the connection is lost.
      const wanted = from === "new" ? { last: 0 } : from;
      const isCounted = typeof wanted === "object" && "last" in wanted;
      const start = isCounted ? { after: Math.max(0, (await this.#lastSequence(stream)) - wanted.last) } : wanted;
      const options = { filterSubjects: subject, ...startOptions(start) };
      const consumer = await this.#connection.jetstream().consumers.get(stream, options);
      return await consumer.consume();
    } catch (error) {
      if (Number((error as { readonly code?: unknown }).code) !== streamNotFound) throw error;
      throw new Error(`NATS has no stream ${stream}: start a coordinator, which creates it, or check the servers`, {
        cause: error,
      });
    }
  }
}

/** Waits for the coordinators' answer, `learnt`, only if the servers that are known without it don't suffice. */
async function connectToAny(
  pool: ServerPool,
  options: ConnectionOptions,
  learnt: Promise<void>,
): Promise<NatsConnection> {
  if (pool.servers.length === 0) await learnt;
  const tried = pool.servers;
  if (tried.length === 0)
    throw new Error("no NATS server is known, and no coordinator of the identity has named one: pass the servers");
  try {
    return await pool.connect(options);
  } catch (error) {
    await learnt;
    if (pool.servers.every((server) => tried.includes(server))) throw error;
    return await pool.connect(options);
  }
}

function startOptions(from: Exclude<Start, "new" | Last>): Partial<OrderedConsumerOptions> {
  if (from === "latest") return { deliver_policy: DeliverPolicy.LastPerSubject };
  // The client's default. It adds a start sequence, which servers refuse together with the policy `all`.
  if (from === "all") return {};
  if ("after" in from) return { deliver_policy: DeliverPolicy.StartSequence, opt_start_seq: from.after + 1 };
  return { deliver_policy: DeliverPolicy.StartTime, opt_start_time: from.since.toISOString() };
}

function json<T>(schema: z.ZodType<T>): (message: JsMsg) => T {
  return (message) => schema.parse(message.json());
}

function valid<T>(stream: string, message: JsMsg, read: (message: JsMsg) => T): T {
  try {
    return read(message);
  } catch (error) {
    const cause = error instanceof Error ? error.message : String(error);
    throw new Error(`message ${message.seq} of ${stream} is not valid: ${cause}`, { cause: error });
  }
}
