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
import { afterChange } from "../../cluster/rpc/client/in-doubt.ts";
import { foundNats } from "../../cluster/rpc/found-cluster.ts";
import { knownEndpoints } from "../../cluster/rpc/known-endpoints.ts";
import { isDurableName } from "../../core/api/name.ts";
import { abortable } from "../../runtime/abortable.ts";
import { isServerList, type ServerList } from "../../runtime/discovery.ts";
import { Bookmark, removeBookmark } from "./bookmark.ts";
import {
  addCollectorConsumer,
  type CollectorConsumer,
  type ConsumerOptions,
  removeCollectorConsumer,
} from "./collector-consumer.ts";
import { connectionTopic } from "./connection-topic.ts";
import { deliver, streamNames } from "./delivery.ts";
import { type Durable, userOf } from "./durable.ts";
import type { AuditMessage, ClusterMessage, ConnectionEvent, RemapMessage } from "./event-types.ts";
import { discard, redeliver, setAside } from "./failed-events.ts";
import { type DurableSubscription, listDurables } from "./listing.ts";
import {
  type ConnectionsOptions,
  type FlowsOptions,
  type ListingOptions,
  listingOptions,
  type RemapsOptions,
  readConnectionsOptions,
  readFlowsOptions,
  readRemapsOptions,
  readSubscribeOptions,
  type SubscribeOptions,
} from "./options.ts";
import type { Cursor, Start } from "./position.ts";
import { presentEnd } from "./present-end.ts";
import { ReaderLock } from "./reader-lock.ts";
import type { Delivered } from "./received.ts";
import { Records } from "./records.ts";
import { despiteReload } from "./reload.ts";
import type { Subscription } from "./subscription-type.ts";
import { auditTopic, clusterTopic, type FlowMessage, flowTopic, remapTopic, type Topic } from "./topics.ts";

export interface EventsOptions extends Omit<ConnectionOptions, "servers"> {
  /** File with the identity that `baton users add` prints, for a secure cluster. */
  readonly identity?: string | undefined;
}

interface OfUser {
  /** Administrators can name another user, or `null` for a subscription without one. */
  readonly user?: string | null | undefined;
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
    await Promise.all([...this.#bookmarks].map((bookmark) => bookmark.finish()));
    await this.#connection.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** An event for each connection that opens or closes, at one address or at all, and a `gap` where some may be missing. */
  connections(given: ConnectionsOptions = {}): Subscription<ConnectionEvent> {
    const options = readConnectionsOptions(given);
    // A position within a batch must count all events, because the next run may have other texts.
    const containing = options.durable === undefined ? options.containing : undefined;
    return this.#subscribe(connectionTopic(options.address, containing), options);
  }

  /** Changes of remaps, or of the one with this id. */
  remaps(given: RemapsOptions = {}): Subscription<RemapMessage> {
    const options = readRemapsOptions(given);
    return this.#subscribe(remapTopic(options.id), options);
  }

  /** Operators' actions that took effect, and refused calls. */
  audit(options: SubscribeOptions = {}): Subscription<AuditMessage> {
    return this.#subscribe(auditTopic, readSubscribeOptions(options));
  }

  /** Changes of members and shards, and moves of floating addresses. Skips events that this version does not know. */
  cluster(options: SubscribeOptions = {}): Subscription<ClusterMessage> {
    return this.#subscribe(clusterTopic, readSubscribeOptions(options));
  }

  /** The trackers' log, of all shards or of one. flow.proto says how to build the table of open connections. */
  flows(given: FlowsOptions = {}): Subscription<FlowMessage> {
    const options = readFlowsOptions(given);
    return this.#subscribe(flowTopic(options.shard), options);
  }

  /** The user's durable subscriptions, and how far behind each is. `all`: those of everybody, for administrators. */
  async subscriptions(options: ListingOptions = {}): Promise<DurableSubscription[]> {
    const { all = false } = listingOptions("", options);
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
   * Removes the user's durable subscription or consumer of this name in all streams, with the events that it has set aside.
   * Returns false if there was none. A consumer that another NATS client has created belongs to no user.
   */
  forget(durable: string, options: OfUser = {}): Promise<boolean> {
    return this.#inAnyStream(durable, options, "remove", async (one) => {
      const hadConsumer = await removeCollectorConsumer(one);
      if (!isDurableName(durable)) return hadConsumer;
      const records = new Records(one, this.#connection);
      for (const name of await records.list()) await records.remove(name);
      return (await removeBookmark(one)) || hadConsumer;
    });
  }

  /** Lets a subscription pass one of its `failedEvents`. Returns false if it has none with this key. */
  setAside(
    durable: string,
    key: string,
    options: OfUser & { readonly reason?: string | undefined } = {},
  ): Promise<boolean> {
    const change = (one: Durable): Promise<boolean> =>
      setAside(new Records(one, this.#connection), key, options.reason);
    return this.#inAnyStream(durable, options, "change", change);
  }

  /**
   * Lets a subscription get an event again that is set aside. Returns false if there is none with this key. It resolves when NATS
   * has stored the request, which waits for a process of the subscription. Throws if the event is no longer available.
   */
  redeliver(durable: string, key: string, options: OfUser = {}): Promise<boolean> {
    return this.#inAnyStream(durable, options, "change", (one) => redeliver(new Records(one, this.#connection), key));
  }

  /** Removes an event that is set aside from the subscription's `failedEvents`. Returns false if there is none with this key. */
  discard(durable: string, key: string, options: OfUser = {}): Promise<boolean> {
    return this.#inAnyStream(durable, options, "change", (one) => discard(new Records(one, this.#connection), key));
  }

  /** Creates a durable consumer for a program that reads from NATS itself. Leaves an equal one as it is. */
  async addConsumer(name: string, options: ConsumerOptions & OfUser = {}): Promise<CollectorConsumer> {
    const user = this.#userIn(options, "add");
    const manager = await this.#manager();
    return await addCollectorConsumer({ manager, name, user }, await this.#streams(manager), options);
  }

  async #inAnyStream(
    name: string,
    options: OfUser,
    verb: string,
    change: (durable: Durable) => Promise<boolean>,
  ): Promise<boolean> {
    const user = this.#userIn(options, verb);
    const manager = await this.#manager();
    const streams = await this.#streams(manager);
    const changeAll = () => Promise.all(streams.map((stream) => change({ manager, stream, name, user })));
    return (await afterChange(changeAll)).includes(true);
  }

  #userIn(options: OfUser, verb: string): string | undefined {
    const user = options.user === null ? undefined : (options.user ?? this.#user);
    if (user !== this.#user) this.#requireAdministrator(verb);
    return user;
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
    const { from = options.durable === undefined ? "new" : "all" } = options;
    const start = from === "new" ? presentEnd(this.#connection, topic.stream) : Promise.resolve(from);
    return Object.assign(this.#read(topic, start, options), { ready: start.then(() => undefined) });
  }

  async *#read<T>(
    topic: Topic<T>,
    start: Promise<Start | Cursor>,
    options: SubscribeOptions,
  ): AsyncGenerator<Delivered<T>, void> {
    const { durable: name, shared = false, follow = true, onNotice = printNotice } = options;
    options.signal?.throwIfAborted();
    if (this.#connection.isClosed()) throw new Error("the connection to NATS is closed");
    const signal = AbortSignal.any([this.#closed.signal, ...(options.signal ? [options.signal] : [])]);
    const manager = await this.#manager();
    const durable = name === undefined ? undefined : { manager, stream: topic.stream, name, user: this.#user };
    const bookmark = durable && new Bookmark(durable, topic.subject, onNotice);
    // Replicas of one connection must keep each other out.
    const inbox = shared ? createInbox(this.#lockInbox) : this.#lockInbox;
    const parts = durable &&
      bookmark && {
        ...{ bookmark, onNotice, isShared: Boolean(shared) },
        records: new Records(durable, this.#connection),
        lock: new ReaderLock({ durable, connection: this.#connection, inbox, onNotice }),
      };
    if (bookmark) this.#bookmarks.add(bookmark);
    try {
      yield* deliver(topic, { manager, durable: parts, from: await abortable(start, signal), follow, signal });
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
