/** Typed subscriptions to what baton publishes on NATS. */

import type { ConnectionOptions, JetStreamManager, NatsConnection } from "nats";
import { Identity } from "../../cluster/authority/identity.ts";
import type { AuditMessage, ClusterMessage } from "../../cluster/bus/messages.ts";
import { credentialsOf } from "../../cluster/bus/nats-credentials.ts";
import { connectToNats } from "../../cluster/bus/nats-internals.ts";
import { ServerPool } from "../../cluster/bus/server-pool.ts";
import { foundNats } from "../../cluster/rpc/found-cluster.ts";
import { knownEndpoints } from "../../cluster/rpc/known-endpoints.ts";
import type { ConnectionEvent } from "../../core/api/connection-events.ts";
import type { RemapMessage } from "../../core/api/remap-json.ts";
import { isServerList, type ServerList } from "../../runtime/discovery.ts";
import { Bookmark, removeBookmark } from "./bookmark.ts";
import { connectionTopic } from "./connection-topic.ts";
import { deliver, type Received, streamNames } from "./delivery.ts";
import type { Start } from "./position.ts";
import { despiteReload } from "./reload.ts";
import { auditTopic, clusterTopic, type FlowMessage, flowTopic, remapTopic, type Topic } from "./topics.ts";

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
  readonly from?: Start;
  /**
   * NATS keeps the position under this name, and the next subscription with it continues there. `from` applies only to
   * the first, and its default is `all`. A message counts as handled when the loop asks for the next one.
   */
  readonly durable?: string | undefined;
  /** `false` ends the subscription after the messages that are stored already. */
  readonly follow?: boolean;
  /** Ends the subscription. The iterator then throws the signal's reason. */
  readonly signal?: AbortSignal;
}

export interface ConnectionsOptions extends SubscribeOptions {
  readonly address?: string | undefined;
  /**
   * Speeds up a search: the subscription may skip an event unless its JSON contains one of these texts, such as
   * `"peer":"198.51.100.7"`. It skips no gap. Check the events that you get, because there may be others.
   */
  readonly containing?: readonly string[] | undefined;
}

/** A connection to the NATS servers of a cluster. Release it with `await using` or `close()`. */
export class BatonEvents implements AsyncDisposable {
  readonly #connection: NatsConnection;
  readonly #bookmarks = new Set<Bookmark>();
  readonly #closed = new AbortController();

  private constructor(connection: NatsConnection) {
    this.#connection = connection;
    void connection.closed().then(() => this.#closed.abort());
  }

  /** Finds the servers and the identity as `baton flows` does, for example in BATON_NATS_SERVERS and BATON_IDENTITY. */
  static connect(options?: EventsOptions): Promise<BatonEvents>;
  /**
   * `servers`: "host:port", as a list or separated by commas. Other options than `identity` are those of the package `nats`.
   * By default the connection is restored whenever it is lost. With `identity` the list may be empty: the coordinators
   * say which servers there are.
   */
  static connect(servers: ServerList | undefined, options?: EventsOptions): Promise<BatonEvents>;
  static async connect(first?: ServerList | EventsOptions, second: EventsOptions = {}): Promise<BatonEvents> {
    if (isServerList(first)) return await BatonEvents.#connectTo(first, second);
    const options = first ?? second;
    const { servers, identity } = await foundNats(process.env, options.identity);
    return await BatonEvents.#connectTo(servers, { ...options, identity });
  }

  static async #connectTo(
    servers: string | readonly string[],
    { identity, ...options }: EventsOptions = {},
  ): Promise<BatonEvents> {
    const list = typeof servers === "string" ? servers.split(",").map((server) => server.trim()) : [...servers];
    const defaults = { name: "baton/events", maxReconnectAttempts: -1 };
    if (identity === undefined) return new BatonEvents(await connectToNats({ ...defaults, ...options, servers: list }));
    const person = Identity.follow(identity);
    const { PersonEndpoints } = await import("../../cluster/rpc/client/person-endpoints.ts");
    const learning = new PersonEndpoints(person, () =>
      knownEndpoints(person)
        .all("coordinators")
        // A coordinator behind a Unix socket may be in another network, as in a lab.
        .filter((endpoint) => !endpoint.startsWith("unix:")),
    );
    const learnt = learning.begin();
    const pool = new ServerPool(
      list.filter((server) => server !== ""),
      person,
    );
    // The subscriptions of a revoked person end with an error.
    const all = { ...defaults, ...credentialsOf(person), ignoreAuthErrorAbort: false, ...options };
    try {
      const connection = await despiteReload(() => connectToAny(pool, all, learnt));
      void connection.closed().then(() => learning[Symbol.dispose]());
      return new BatonEvents(connection);
    } catch (error) {
      learning[Symbol.dispose]();
      throw error;
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#bookmarks].map((bookmark) => bookmark.flush()));
    await this.#connection.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** An event for each connection that opens or closes, at one address or at all, and a `gap` where some may be missing. */
  connections(options: ConnectionsOptions = {}): AsyncGenerator<Received<ConnectionEvent>, void> {
    return this.#read(connectionTopic(options.address, options.containing), options);
  }

  /** Changes of remaps, or of the one with this id. */
  remaps(options: SubscribeOptions & { readonly id?: string } = {}): AsyncGenerator<Received<RemapMessage>, void> {
    return this.#read(remapTopic(options.id), options);
  }

  /** Operators' actions that took effect, and refused calls. */
  audit(options: SubscribeOptions = {}): AsyncGenerator<Received<AuditMessage>, void> {
    return this.#read(auditTopic, options);
  }

  /** Changes of members and shards, and moves of floating addresses. Skips events that this version does not know. */
  cluster(options: SubscribeOptions = {}): AsyncGenerator<Received<ClusterMessage>, void> {
    return this.#read(clusterTopic, options);
  }

  /** The trackers' log, of all shards or of one. flow.proto says how to build the table of open connections. */
  flows(options: SubscribeOptions & { readonly shard?: number } = {}): AsyncGenerator<Received<FlowMessage>, void> {
    return this.#read(flowTopic(options.shard), options);
  }

  /** Removes the positions of this durable name in all streams. Returns false if there was none. */
  async forget(durable: string): Promise<boolean> {
    const manager = await this.#manager();
    const topics = [connectionTopic(), remapTopic(), auditTopic, clusterTopic, flowTopic()];
    const streams = (await streamNames(manager)).filter((name) => topics.some(({ stream }) => stream === name));
    return (await Promise.all(streams.map((stream) => removeBookmark(manager, stream, durable)))).includes(true);
  }

  async *#read<T>(topic: Topic<T>, options: SubscribeOptions): AsyncGenerator<Received<T>, void> {
    const { durable, from = durable === undefined ? "new" : "all", follow = true } = options;
    options.signal?.throwIfAborted();
    if (this.#connection.isClosed()) throw new Error("the connection to NATS is closed");
    const signal = AbortSignal.any([this.#closed.signal, ...(options.signal ? [options.signal] : [])]);
    const manager = await this.#manager();
    const bookmark = durable === undefined ? undefined : new Bookmark(manager, topic.stream, topic.subject, durable);
    if (bookmark) this.#bookmarks.add(bookmark);
    try {
      yield* deliver(topic, { manager, bookmark, from, follow, signal });
    } catch (error) {
      options.signal?.throwIfAborted();
      const failure = this.#connection.isClosed() ? await this.#connection.closed() : error;
      if (failure) throw failure;
    } finally {
      await bookmark?.flush();
      if (bookmark) this.#bookmarks.delete(bookmark);
    }
  }

  #manager(): Promise<JetStreamManager> {
    return this.#connection.jetstreamManager({ checkAPI: false });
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
