/** A key-value bucket in memory, with the behaviour of src/bus/nats-kv.ts. Requests, answers and changes take time. */
import { BusError } from "../../src/bus/bus.ts";
import {
  type Created,
  type KvBucket,
  type KvChange,
  type KvExtent,
  markersKeptMs,
  type OnChange,
} from "../../src/bus/kv.ts";
import { abortable } from "../../src/runtime/abortable.ts";
import type { Clock } from "../../src/runtime/clock.ts";
import { isAbort } from "../../src/runtime/retry.ts";

/** Time of one message between a client and the server. */
const travelMs = 1;
const requestTimeoutMs = 1_000;

/** The server. */
export class MemoryKv {
  readonly clock: Clock;
  /** The newest change of each key, in the order of revisions. */
  readonly entries = new Map<string, KvChange>();
  /** All writes, oldest first. */
  readonly journal: KvChange[] = [];
  revision = 0;
  #changed = Promise.withResolvers<void>();

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Resolves at the next write or {@link wake}. */
  get changed(): Promise<void> {
    return this.#changed.promise;
  }

  /** `clock`: that of the client's process. A request that it has sent still arrives after that clock is disposed. */
  connect(clock: Clock = this.clock): MemoryKvBucket {
    return new MemoryKvBucket(this, clock);
  }

  /** Without a value it writes the marker of a removed key. */
  write(key: string, value?: Uint8Array): void {
    const change = { key, ...(value && { value: Uint8Array.from(value) }), revision: ++this.revision };
    this.entries.delete(key);
    this.entries.set(key, change);
    this.journal.push(change);
    this.wake();
  }

  /** Loses all writes after this revision, as a power cut or the restore of a backup does. No client may be running. */
  returnTo(revision: number): void {
    const kept = this.journal.splice(0).slice(0, revision);
    this.entries.clear();
    this.revision = 0;
    for (const { key, value } of kept) this.write(key, value);
  }

  wake(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }
}

export class MemoryKvBucket implements KvBucket {
  readonly #server: MemoryKv;
  readonly #clock: Clock;
  /** Markers that a watch has received, with the time. */
  readonly #markers = new Map<string, number>();
  #isReachable = true;

  constructor(server: MemoryKv, clock: Clock) {
    this.#server = server;
    this.#clock = clock;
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
      const created = await this.#request((server): Created => {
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
    return this.#request((server) => server.write(key, value)).then(
      () => true,
      () => false,
    );
  }

  async remove(keys: readonly string[], signal: AbortSignal): Promise<void> {
    for (const key of keys) {
      signal.throwIfAborted();
      await this.#request((server) => server.write(key));
    }
  }

  async removeMarkers(keptMs = markersKeptMs): Promise<boolean> {
    const due = [...this.#markers].filter(([, atMs]) => atMs <= this.#clock.monotonicMs() - keptMs);
    for (const [key] of due) {
      await this.#request(({ entries }) => entries.delete(key));
      this.#markers.delete(key);
    }
    return false;
  }

  async watch(onChange: OnChange, onComplete: () => void, signal: AbortSignal, keys = ">"): Promise<void> {
    const server = this.#server;
    const pattern = new RegExp(`^${keys.replaceAll(".", "\\.").replaceAll("*", "[^.]+").replace(">", ".+")}$`);
    try {
      for (let seen = -1; ; ) {
        while (!this.#isReachable || seen === server.revision) await abortable(server.changed, signal);
        const changes = [...server.entries.values()].filter(
          ({ key, revision }) => revision > seen && pattern.test(key),
        );
        const isFirst = seen < 0;
        seen = server.revision;
        await this.#clock.sleep(travelMs, signal);
        for (const change of changes) {
          if (change.value === undefined) this.#markers.set(change.key, this.#clock.monotonicMs());
          onChange(change);
        }
        if (isFirst) onComplete();
      }
    } catch (error) {
      if (!isAbort(error, signal)) throw error;
    }
  }

  watchAll(onChange: OnChange, onComplete: () => void, signal: AbortSignal): Promise<void> {
    return this.watch(onChange, onComplete, signal);
  }

  extent(): Promise<KvExtent> {
    return this.#request(({ entries, revision }) => ({ keys: entries.size, revision }));
  }

  /** Rejects if the request or its answer is lost. */
  #request<T>(work: (server: MemoryKv) => T): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const timeout = this.#clock.after(requestTimeoutMs, () => reject(new BusError("the store did not answer")));
    this.#send(this.#server.clock, () => {
      const answer = work(this.#server);
      this.#send(this.#clock, () => {
        timeout[Symbol.dispose]();
        resolve(answer);
      });
    });
    return promise;
  }

  #send(receiver: Clock, deliver: () => void): void {
    receiver.after(travelMs, () => this.#isReachable && deliver());
  }
}
