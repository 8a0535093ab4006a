/** Typed subscriptions to what baton publishes on NATS. */

import {
  type ConnectionOptions,
  createInbox,
  ErrorCode,
  type JetStreamManager,
  type NatsConnection,
  NatsError,
} from "nats";
import { Identity } from "../../cluster/authority/identity.ts";
import { ownerOfInbox, streamsOf } from "../../cluster/authority/nats-permissions.ts";
import type { Role } from "../../cluster/authority/role.ts";
import { credentialsOf } from "../../cluster/bus/nats-credentials.ts";
import { clientPool, connectToNats, liveOptions } from "../../cluster/bus/nats-internals.ts";
import { ServerPool } from "../../cluster/bus/server-pool.ts";
import { ServerWatch } from "../../cluster/bus/server-watch.ts";
import { foundNats } from "../../cluster/rpc/found-cluster.ts";
import { knownEndpoints } from "../../cluster/rpc/known-endpoints.ts";
import { abortable } from "../../runtime/abortable.ts";
import { isServerList, type ServerList } from "../../runtime/discovery.ts";
import { Bookmark, removeBookmark } from "./bookmark.ts";
import { connectionTopic } from "./connection-topic.ts";
import { deliver, type Received, streamNames } from "./delivery.ts";
import { userOf } from "./durable.ts";
import type { AuditMessage, ClusterMessage, ConnectionEvent, RemapMessage } from "./event-types.ts";
import { type DurableSubscription, listDurables } from "./listing.ts";
import type { Cursor, Start } from "./position.ts";
import { presentEnd } from "./present-end.ts";
import { ReaderLock } from "./reader-lock.ts";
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
   * the first, and its default is `all`. A message counts as handled when the loop asks for the next one. Each user has
   * their own names. While one process reads, a second one with the same name waits.
   */
  readonly durable?: string | undefined;
  /** With `durable`: all processes with this name share the messages. They handle them in no fixed order. */
  readonly shared?: boolean | undefined;
  /** Gets notices for a log, such as that the subscription waits for another process. Default: standard error. */
  readonly onNotice?: ((text: string) => void) | undefined;
  /** `false` ends the subscription after the messages that are stored already. */
  readonly follow?: boolean;
  /** Ends the subscription. The iterator then throws the signal's reason. */
  readonly signal?: AbortSignal;
}

export interface Subscription<T> extends AsyncGenerator<Received<T>, void> {
  /** Resolves when the start of a subscription to new messages is fixed, one round trip after the call. Never rejects. */
  readonly ready: Promise<void>;
}

export interface ConnectionsOptions extends SubscribeOptions {
  /** Only the events of this public or floating address. */
  readonly address?: string | undefined;
  /**
   * Speeds up a search: the subscription may skip an event unless its JSON contains one of these texts, such as
   * `"peer":"198.51.100.7"`. It skips no gap. Check the events that you get, because there may be others.
   * A durable subscription skips nothing.
   */
  readonly containing?: readonly string[] | undefined;
}

/** A server that has lost the others still sends heartbeats, so a subscription alone would not notice that it gets no events. */
const routineProbeMs = 10_000;

/** A connection to the NATS servers of a cluster. Release it with `await using` or `close()`. */
export class BatonEvents implements AsyncDisposable {
  readonly #connection: NatsConnection;
  readonly #bookmarks = new Set<Bookmark>();
  readonly #closed = new AbortController();
  readonly #lockInbox: string;
  /** Both are undefined without an identity. */
  readonly #user: string | undefined;
  readonly #role: Role | undefined;

  private constructor(connection: NatsConnection) {
    this.#connection = connection;
    // A program with exported keys has no identity, but it has the user's inbox.
    const { inboxPrefix } = liveOptions(connection);
    const owner = ownerOfInbox(inboxPrefix ?? "");
    this.#user = owner && userOf(owner);
    this.#role = owner?.role;
    this.#lockInbox = createInbox(inboxPrefix);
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
    if (identity === undefined)
      return new BatonEvents(await connectToListed({ ...defaults, ...options, servers: list }));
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
      routineProbeMs,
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
  connections(options: ConnectionsOptions = {}): Subscription<ConnectionEvent> {
    // A position within a batch must count all events, because the next run may have other texts.
    const containing = options.durable === undefined ? options.containing : undefined;
    return this.#subscribe(connectionTopic(options.address, containing), options);
  }

  /** Changes of remaps, or of the one with this id. */
  remaps(options: SubscribeOptions & { readonly id?: string } = {}): Subscription<RemapMessage> {
    return this.#subscribe(remapTopic(options.id), options);
  }

  /** Operators' actions that took effect, and refused calls. */
  audit(options: SubscribeOptions = {}): Subscription<AuditMessage> {
    return this.#subscribe(auditTopic, options);
  }

  /** Changes of members and shards, and moves of floating addresses. Skips events that this version does not know. */
  cluster(options: SubscribeOptions = {}): Subscription<ClusterMessage> {
    return this.#subscribe(clusterTopic, options);
  }

  /** The trackers' log, of all shards or of one. flow.proto says how to build the table of open connections. */
  flows(options: SubscribeOptions & { readonly shard?: number } = {}): Subscription<FlowMessage> {
    return this.#subscribe(flowTopic(options.shard), options);
  }

  /** The user's durable subscriptions, and how far behind each is. `all`: those of everybody, for administrators. */
  async subscriptions({ all = false }: { readonly all?: boolean | undefined } = {}): Promise<DurableSubscription[]> {
    if (all) this.#requireAdministrator("list");
    const manager = await this.#manager();
    const list = (stream: string): Promise<readonly DurableSubscription[]> =>
      despiteReload(() => listDurables(manager, stream, all ? undefined : this.#user));
    try {
      return (await Promise.all((await this.#streams(manager)).map(list))).flat();
    } catch (error) {
      if (!(error instanceof NatsError) || error.code !== ErrorCode.PermissionsViolation) throw error;
      throw new Error(
        "NATS refuses to list subscriptions: upgrade the coordinators, which permit it after version 0.5.0",
        { cause: error },
      );
    }
  }

  /**
   * Removes the user's positions of this durable name in all streams. Returns false if there was none. Administrators can
   * name another `user`, or `null` for a position without one.
   */
  async forget(durable: string, options: { readonly user?: string | null | undefined } = {}): Promise<boolean> {
    const user = options.user === null ? undefined : (options.user ?? this.#user);
    if (user !== this.#user) this.#requireAdministrator("remove");
    const manager = await this.#manager();
    const remove = (stream: string): Promise<boolean> => removeBookmark({ manager, stream, name: durable, user });
    return (await Promise.all((await this.#streams(manager)).map(remove))).includes(true);
  }

  /** Prevents accidents only: NATS lets every user change all consumers of a stream. */
  #requireAdministrator(verb: string): void {
    if (this.#role === undefined || this.#role === "administer" || this.#role === "coordinator") return;
    throw new Error(
      `${this.#user} has the role ${this.#role}, and only administrators ${verb} the subscriptions of others`,
    );
  }

  async #streams(manager: JetStreamManager): Promise<readonly string[]> {
    return (await despiteReload(() => streamNames(manager))).filter((name) => streamsOf(this.#role).includes(name));
  }

  #subscribe<T>(topic: Topic<T>, options: SubscribeOptions): Subscription<T> {
    const { durable, shared, from = durable === undefined ? "new" : "all" } = options;
    if (shared && durable === undefined) throw new Error("a shared subscription needs a name: add the option durable");
    if (shared && from === "latest")
      throw new Error('a shared subscription has no order, so it can\'t begin at "latest"');
    const start = from === "new" ? presentEnd(this.#connection, topic.stream) : Promise.resolve(from);
    return Object.assign(this.#read(topic, start, options), { ready: start.then(() => undefined) });
  }

  async *#read<T>(
    topic: Topic<T>,
    start: Promise<Start | Cursor>,
    options: SubscribeOptions,
  ): AsyncGenerator<Received<T>, void> {
    const { durable: name, shared = false, follow = true, onNotice = printNotice } = options;
    options.signal?.throwIfAborted();
    if (this.#connection.isClosed()) throw new Error("the connection to NATS is closed");
    const signal = AbortSignal.any([this.#closed.signal, ...(options.signal ? [options.signal] : [])]);
    const manager = await this.#manager();
    const durable = name === undefined ? undefined : { manager, stream: topic.stream, name, user: this.#user };
    const bookmark = durable && new Bookmark(durable, topic.subject, onNotice);
    const locking = { connection: this.#connection, inbox: this.#lockInbox, onNotice };
    const lock = durable && !shared ? new ReaderLock({ ...locking, durable }) : undefined;
    if (bookmark) this.#bookmarks.add(bookmark);
    try {
      yield* deliver(topic, { manager, bookmark, lock, from: await abortable(start, signal), follow, signal });
    } catch (error) {
      options.signal?.throwIfAborted();
      const failure = this.#connection.isClosed() ? await this.#connection.closed() : error;
      if (failure) throw failure;
    } finally {
      if (bookmark) this.#bookmarks.delete(bookmark);
    }
  }

  #manager(): Promise<JetStreamManager> {
    return this.#connection.jetstreamManager({ checkAPI: false });
  }
}

function printNotice(text: string): void {
  process.stderr.write(`baton/events: ${text}\n`);
}

async function connectToListed(options: ConnectionOptions): Promise<NatsConnection> {
  const connection = await connectToNats(options);
  new ServerWatch({ connection, options, ...clientPool(connection), routineMs: routineProbeMs });
  return connection;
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
