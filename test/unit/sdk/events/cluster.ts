/** Subscribers of the real library at a NATS server in memory, in simulated time. */
import { ErrorCode, NatsError } from "nats";
import { onTestFinished, vi } from "vitest";
import { systemClock } from "../../../../src/runtime/clock.ts";
import {
  BatonEvents,
  type ConnectionEvent,
  type ConnectionsOptions,
  type Delivered,
  type FailedEvent,
} from "../../../../src/sdk/events/events.ts";
import { MemoryConnection, MemoryServer } from "./memory-connection.ts";
import { MemoryStream } from "./memory-jetstream.ts";

export const startMs = Date.parse("2026-01-31T12:00:00Z");
export const single = { durable: "audit" };
export const shared = { durable: "audit", shared: true };
export const kinds = [
  ["one reader", single],
  ["a replica", shared],
] as const;
export const [address, otherAddress] = ["203.0.113.10", "203.0.113.11"];

export const timeout = (): NatsError => NatsError.errorForCode(ErrorCode.Timeout);
export const forbidden = (): NatsError => new NatsError("not permitted", ErrorCode.PermissionsViolation);
export const forEver = (): Promise<never> => new Promise(() => undefined);
export const delay = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
export const pass = async (ms: number): Promise<void> => void (await vi.advanceTimersByTimeAsync(ms));
export const numbered = (count: number): string[] => Array.from({ length: count }, (_, index) => `e${index}`);

export const opened = (id: string, at = address): object => ({
  ...{ event: "opened", id, connection: id, at: "2026-01-31T12:00:00.000Z", instance: "vm-a", protocol: "tcp" },
  ...{ address: at, port: 443, peer: "198.51.100.7", peerPort: 40_000 },
});

/** Until the end of the test, time passes only in {@link pass} and {@link finish}. */
export function simulateTime(): void {
  const toFake = ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "Date", "performance"] as const;
  vi.useFakeTimers({ now: startMs, toFake: [...toFake] });
  // It uses node:timers/promises, which vitest can't replace in a module that is loaded.
  vi.spyOn(systemClock, "sleep").mockImplementation(async (ms, signal) => {
    signal.throwIfAborted();
    await new Promise<void>((resolve) => {
      const end = (): void => {
        clearTimeout(timer);
        signal.removeEventListener("abort", end);
        resolve();
      };
      const timer = setTimeout(end, ms);
      signal.addEventListener("abort", end);
    });
    signal.throwIfAborted();
  });
  onTestFinished(() => {
    vi.useRealTimers();
    vi.restoreAllMocks();
  });
}

/** Lets time pass until the work has ended. */
export async function finish<T>(work: Promise<T>, limitMs = 300_000): Promise<T> {
  let hasEnded = false;
  const end = (): void => {
    hasEnded = true;
  };
  work.then(end, end);
  await pass(0);
  for (const endMs = performance.now() + limitMs; !hasEnded; await pass(0)) {
    if (performance.now() > endMs || vi.getTimerCount() === 0) throw new Error("the work does not end");
    await vi.advanceTimersToNextTimerAsync();
  }
  return await work;
}

/** Thrown by a handler to leave its loop. */
export class Bug extends Error {}

export type Handler = (event: Delivered<ConnectionEvent>, own: Subscriber) => unknown;

/** A process with one loop over connection events. */
export class Subscriber {
  readonly events: BatonEvents;
  readonly connection: MemoryConnection;
  /** Each event so far, with the simulated seconds since the loop's start. */
  readonly got: { readonly event: Delivered<ConnectionEvent>; readonly atSeconds: number }[] = [];
  readonly notices: string[] = [];
  /** Resolves when the loop has ended, with its error. */
  readonly ended: Promise<unknown>;
  readonly #stop = new AbortController();

  constructor(connection: MemoryConnection, options: ConnectionsOptions, handler?: Handler) {
    this.connection = connection;
    this.events = Reflect.construct(BatonEvents, [connection]);
    this.ended = this.#loop(options, handler).catch((error: unknown) => error);
  }

  /** The ids of the events and the causes of gaps, each with its attempt from the second on, as in "a b b#2". */
  get seen(): string {
    const wordOf = ({ message, attempt }: Delivered<ConnectionEvent>): string =>
      `${message.event === "gap" ? message.cause : message.id}${attempt === 1 ? "" : `#${attempt}`}`;
    return this.got.map(({ event }) => wordOf(event)).join(" ");
  }

  /** The whole seconds at which the event has come. */
  timesOf(id: string): number[] {
    return this.got.filter(({ event }) => event.message.id === id).map(({ atSeconds }) => Math.floor(atSeconds));
  }

  abort(): void {
    this.#stop.abort(new Error("stopped"));
  }

  stop(): Promise<unknown> {
    this.abort();
    return finish(this.ended);
  }

  /** For a handler, which then never returns. */
  crash(): Promise<never> {
    this.connection.kill();
    return forEver();
  }

  async #loop(options: ConnectionsOptions, handler?: Handler): Promise<void> {
    const beginMs = performance.now();
    const own = { signal: this.#stop.signal, onNotice: (text: string) => this.notices.push(text) };
    for await (const event of this.events.connections({ ...own, ...options })) {
      this.got.push({ event, atSeconds: (performance.now() - beginMs) / 1_000 });
      await handler?.(event, this);
    }
  }
}

export class Cluster {
  readonly server = new MemoryServer();
  /** A connection without a user. */
  readonly events: BatonEvents;

  constructor() {
    simulateTime();
    for (const name of ["CONNECTIONS", "AUDIT", "REMAPS", "CLUSTER", "FLOWS"]) this.addStream(`BATON_${name}`);
    this.events = this.connect();
  }

  get stream(): MemoryStream {
    return this.server.stream("BATON_CONNECTIONS");
  }

  get audit(): MemoryStream {
    return this.server.stream("BATON_AUDIT");
  }

  addStream(name = "BATON_CONNECTIONS"): void {
    this.server.streams.set(name, new MemoryStream(name));
  }

  /** `user`: a role and a name, as in "view.ann". */
  connect(user?: string): BatonEvents {
    return Reflect.construct(BatonEvents, [new MemoryConnection(this.server, user && `_INBOX.${user}`)]);
  }

  /** Each argument is a batch. A string gives an event for each letter. */
  publish(...batches: Iterable<string>[]): void {
    for (const ids of batches) this.publishAt(address, ids);
  }

  publishAt(at: string, ids: Iterable<string>): void {
    const events = [...ids].map((id) => opened(id, at));
    this.stream.publish(`baton.connections.${at.replaceAll(".", "-")}.vm-a`, JSON.stringify({ events }));
  }

  /** One action of each user. */
  publishActions(...users: string[]): void {
    for (const by of users) this.audit.publish("baton.audit.a", JSON.stringify({ action: "a", at: new Date(), by }));
  }

  start(options: ConnectionsOptions, handler?: Handler, user?: string): Subscriber {
    return new Subscriber(new MemoryConnection(this.server, user && `_INBOX.${user}`), options, handler);
  }

  /** Handles the stored events, until the end or a {@link Bug}. */
  async run(options: ConnectionsOptions, handler?: Handler, user?: string): Promise<Subscriber> {
    const subscriber = this.start({ follow: false, ...options }, handler, user);
    const error = await finish(subscriber.ended);
    if (error !== undefined && !(error instanceof Bug)) throw error;
    return subscriber;
  }

  async read(options: ConnectionsOptions, handler?: Handler, user?: string): Promise<string> {
    return (await this.run(options, handler, user)).seen;
  }

  /** The stored actions' users. One after a gap has "…" before it. */
  async readActions(options: ConnectionsOptions): Promise<string> {
    const all = this.events.audit({ follow: false, onNotice: () => undefined, ...options });
    return (await finish(Array.fromAsync(all, (one) => `${one.afterGap ? "…" : ""}${one.message.by}`))).join(" ");
  }

  async failedEvents(): Promise<readonly FailedEvent[]> {
    return (await finish(this.events.subscriptions()))[0]?.failedEvents ?? [];
  }

  /** The names of the records in the stream of connections. */
  records(): string[] {
    return [...this.stream.consumers.keys()].filter((name) => /^[a-z]+_\d/.test(name)).sort();
  }

  /** What a consumer's description stores. */
  stored(name: string, stream = this.stream): Record<string, unknown> {
    return JSON.parse(stream.consumer(name).config.description ?? "");
  }

  /** Writes a description as another version or user would. */
  async store(name: string, description: object | string, more: object = {}): Promise<void> {
    const manager = await new MemoryConnection(this.server, undefined).jetstreamManager({ checkAPI: false });
    const text = typeof description === "string" ? description : JSON.stringify(description);
    const config = { durable_name: name, description: text, ...more };
    await finish(Reflect.get(manager, "consumers").add(this.stream.name, config));
  }

  /** The number of requests so far. */
  count(pattern: RegExp): number {
    return this.server.requests.filter((request) => pattern.test(request)).length;
  }

  /** Lets the next such requests fail. */
  fail(pattern: RegExp, times = Number.POSITIVE_INFINITY, error: () => Error = timeout): void {
    let left = times;
    this.server.fault = (request) => pattern.test(request) && left-- > 0 && error();
  }

  mend(): void {
    this.server.fault = () => undefined;
  }
}

/** A handler that acts only at one event. */
export function at(id: string, act: Handler): Handler {
  return (event, own) => (event.message.id === id ? act(event, own) : undefined);
}

export function bug(): never {
  throw new Bug("a bug");
}

/** A handler that calls `retry` at the first attempts. */
export function failing(times: number): Handler {
  return ({ attempt, retry }) => attempt <= times && retry(new Error("not now"));
}
