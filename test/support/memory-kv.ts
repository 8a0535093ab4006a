/** A key-value bucket in memory, with the behaviour of src/cluster/bus/nats-kv.ts. Requests, answers and changes take time. */
import { BusError } from "../../src/cluster/bus/bus.ts";
import {
  type Created,
  type KvBucket,
  type KvChange,
  type KvExtent,
  markersKeptMs,
  type OnChange,
} from "../../src/cluster/bus/kv.ts";
import { abortable } from "../../src/runtime/abortable.ts";
import type { Clock } from "../../src/runtime/clock.ts";
import { isAbort } from "../../src/runtime/retry.ts";

const requestTimeoutMs = 1_000;
const reconnectPauseMs = 100;

/** Carries the messages between a client and the server. Each function calls `deliver` when the message arrives. */
export interface KvPath {
  request(deliver: () => void): void;
  answer(deliver: () => void): void;
  /** The server repeats a change until the client has it, so a path must not lose one. */
  change(deliver: () => void): void;
}

/** Every message takes a millisecond. */
function directPath(server: Clock, client: Clock): KvPath {
  const toClient = (deliver: () => void): void => void client.after(1, deliver);
  return { request: (deliver) => void server.after(1, deliver), answer: toClient, change: toClient };
}

/** The server. */
export class MemoryKv {
  readonly clock: Clock;
  /** The newest change of each key, in the order of revisions. */
  readonly entries = new Map<string, KvChange>();
  /** All writes, oldest first. */
  readonly journal: KvChange[] = [];
  revision = 0;
  /** Counts the stops of the server. A connection works only in the run in which it was made. */
  run = 0;
  isUp = true;
  /** Asked before each write of a client. A refused write gets no answer. */
  acceptsWrite = (): boolean => true;
  /** Called at every write, and by {@link wake}. */
  readonly watchers = new Set<() => void>();

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** `clock`: that of the client's process. A request that it has sent still arrives after that clock is disposed. */
  connect(clock: Clock = this.clock, path = directPath(this.clock, clock)): MemoryKvBucket {
    return new MemoryKvBucket(this, clock, path);
  }

  /** Without a value it writes the marker of a removed key. */
  write(key: string, value?: Uint8Array): void {
    const change = { key, ...(value && { value: Uint8Array.from(value) }), revision: ++this.revision };
    this.entries.delete(key);
    this.entries.set(key, change);
    this.journal.push(change);
    this.wake();
  }

  /** Loses all writes after this revision, as a power cut or the restore of a backup does. No client may be connected. */
  returnTo(revision: number): void {
    this.journal.splice(revision);
    this.entries.clear();
    this.revision = this.journal.length;
    for (const change of this.journal) {
      this.entries.delete(change.key);
      this.entries.set(change.key, change);
    }
  }

  /** Ends all connections, without telling the clients. The server accepts new ones once `isUp` is set again. */
  stop(): void {
    this.run++;
    this.isUp = false;
  }

  wake(): void {
    for (const watcher of this.watchers) watcher();
  }
}

export class MemoryKvBucket implements KvBucket {
  readonly #server: MemoryKv;
  readonly #clock: Clock;
  /** Markers that a watch has received, with the time. */
  readonly #markers = new Map<string, number>();
  readonly #path: KvPath;
  readonly #statusListeners = new Set<(isConnected: boolean) => void>();
  #isReachable = true;
  /** The server's run to which this client is connected. Undefined while it connects again. */
  #run: number | undefined;
  /** A watch brings changes only while this number stays the same. */
  #stalls = 0;

  constructor(server: MemoryKv, clock: Clock, path: KvPath) {
    this.#server = server;
    this.#clock = clock;
    this.#path = path;
    this.#run = server.run;
    if (!server.isUp) this.#reconnect();
  }

  get isConnected(): boolean {
    return this.#run !== undefined;
  }

  onStatus(listener: (isConnected: boolean) => void): Disposable {
    this.#statusListeners.add(listener);
    return { [Symbol.dispose]: () => void this.#statusListeners.delete(listener) };
  }

  /** The client notices that the server has stopped, and connects again. Its requests wait meanwhile. */
  noteStop(): void {
    if (this.#run === undefined || this.#run === this.#server.run) return;
    this.#reconnect();
    for (const listener of [...this.#statusListeners]) listener(false);
  }

  /** The present watches stay open, and bring nothing more. */
  stallWatches(): void {
    this.#stalls++;
  }

  /** Loses all requests and answers from now on, and holds changes back. */
  cutOff(): void {
    this.#isReachable = false;
  }

  restore(): void {
    this.#isReachable = true;
    this.#server.wake();
  }

  async create(key: string, value: Uint8Array, signal: AbortSignal): Promise<Created> {
    for (let unsure = false; ; unsure = true) {
      signal.throwIfAborted();
      const created = await this.#write((server): Created => {
        const found = server.entries.get(key);
        if (found === undefined) server.write(key, value);
        const isOwn = unsure && found?.value !== undefined && Buffer.compare(found.value, value) === 0;
        return { kind: found === undefined || isOwn ? "created" : "taken" };
      }).catch(() => undefined);
      if (created !== undefined) return created;
    }
  }

  async read(key: string): Promise<Required<KvChange> | undefined> {
    const found = await this.#request(({ entries }) => entries.get(key)).catch(() => undefined);
    return found && { value: new Uint8Array(), ...found };
  }

  renew(key: string, value: Uint8Array): Promise<boolean> {
    return this.#write((server) => server.write(key, value)).then(
      () => true,
      () => false,
    );
  }

  async remove(keys: readonly string[], signal: AbortSignal): Promise<void> {
    for (const key of keys) {
      signal.throwIfAborted();
      await this.#write((server) => server.write(key));
    }
  }

  async removeMarkers(keptMs = markersKeptMs): Promise<boolean> {
    const due = [...this.#markers].filter(([, atMs]) => atMs <= this.#clock.monotonicMs() - keptMs);
    for (const [key] of due) {
      await this.#write(({ entries }) => entries.delete(key));
      this.#markers.delete(key);
    }
    return false;
  }

  async watch(onChange: OnChange, onComplete: () => void, signal: AbortSignal, keys = ">"): Promise<void> {
    const server = this.#server;
    const pattern = new RegExp(`^${keys.replaceAll(".", "\\.").replaceAll("*", "[^.]+").replace(">", ".+")}$`);
    const [run, stalls] = [this.#run, this.#stalls];
    let [seen, isSending] = [-1, false];
    const send = (): void => {
      if (isSending || !this.#isReachable || seen === server.revision) return;
      if (run !== server.run || stalls !== this.#stalls) return;
      const isFirst = seen < 0;
      const isNewest = (change: KvChange): boolean => server.entries.get(change.key) === change;
      const changes = server.journal
        .slice(Math.max(0, seen))
        .filter((each) => isNewest(each) && pattern.test(each.key));
      [seen, isSending] = [server.revision, true];
      this.#path.change(() => {
        if (signal.aborted) return;
        try {
          for (const change of changes) this.#pass(change, onChange);
          if (isFirst) onComplete();
        } catch (error) {
          failure.reject(error);
          return;
        }
        isSending = false;
        send();
      });
    };
    const failure = Promise.withResolvers<never>();
    server.watchers.add(send);
    try {
      send();
      await abortable(failure.promise, signal);
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    } finally {
      server.watchers.delete(send);
    }
  }

  watchAll(onChange: OnChange, onComplete: () => void, signal: AbortSignal): Promise<void> {
    return this.watch(onChange, onComplete, signal);
  }

  extent(): Promise<KvExtent> {
    return this.#request(({ entries, revision }) => ({ keys: entries.size, revision }));
  }

  #pass(change: KvChange, onChange: OnChange): void {
    if (change.value === undefined) this.#markers.set(change.key, this.#clock.monotonicMs());
    onChange(change);
  }

  #reconnect(): void {
    this.#run = undefined;
    const tries = this.#clock.every(reconnectPauseMs, () => {
      if (!this.#server.isUp) return;
      tries[Symbol.dispose]();
      this.#run = this.#server.run;
      for (const listener of [...this.#statusListeners]) listener(true);
    });
  }

  #write<T>(work: (server: MemoryKv) => T): Promise<T> {
    return this.#request(work, () => this.#server.acceptsWrite());
  }

  /** Rejects if the request or its answer is lost. */
  #request<T>(work: (server: MemoryKv) => T, isAccepted = (): boolean => true): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const send = (): void => {
      waiting?.[Symbol.dispose]();
      const run = this.#run;
      this.#path.request(() => {
        if (!this.#isReachable || run !== this.#server.run || !isAccepted()) return;
        const answer = work(this.#server);
        this.#path.answer(() => {
          if (!this.#isReachable || run !== this.#run) return;
          timeout[Symbol.dispose]();
          resolve(answer);
        });
      });
    };
    const timeout = this.#clock.after(requestTimeoutMs, () => {
      waiting?.[Symbol.dispose]();
      reject(new BusError("the store did not answer"));
    });
    const waiting = this.isConnected ? undefined : this.onStatus(send);
    if (waiting === undefined) send();
    return promise;
  }
}
