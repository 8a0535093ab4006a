/** WatchService. All readers share one reading of the cluster, which runs only while there are readers. */
import type { ClusterChange } from "../../../core/api/cluster-change.ts";
import type { Clock } from "../../../runtime/clock.ts";
import { inSlices } from "../../../runtime/slices.ts";
import { callAccess } from "../../authority/call-access.ts";
import { WatchServiceService } from "../../gen/baton/v1/watch.ts";
import { fragment } from "../codec/watch-codec.ts";
import { type CallContext, type OnBug, Refusal, streamHandler } from "./handler.ts";
import { unixPeer } from "./leader-proxy.ts";
import type { Service } from "./server.ts";
import { type Batch, WatchState } from "./watch-state.ts";

/**
 * Reads the cluster until the signal aborts. It may repeat rows that have not changed. It throws a {@link Refusal}: at once
 * if this coordinator does not lead, and later when its term ends.
 */
export type ChangeSource = (signal: AbortSignal) => AsyncIterable<ClusterChange>;

export const watchesMax = 256;
/** A reader may lag by the size of the state, and at least by this. */
const unreadBytesMin = 65_536;
const heartbeatMs = 700;
const heartbeat: Batch = { access: undefined, pages: [Buffer.alloc(0)], bytes: 0 };
const first: Buffer = Buffer.from(fragment({ first: true }));

export function watchService(source: ChangeSource, clock: Clock, onBug: OnBug): Service {
  let feed: Feed | undefined;
  const watchCluster = streamHandler(async function* (_: unknown, context: CallContext) {
    if (feed === undefined || feed.hasEnded) feed = new Feed(source, clock);
    yield* feed.read(mayListCredentials(context), context.signal);
  }, onBug);
  // The messages are encoded already, and a follower passes them on without reading them.
  const same = (bytes: Buffer): Buffer => bytes;
  const method = { ...WatchServiceService.watchCluster, responseSerialize: same, responseDeserialize: same };
  return [{ watchCluster: method }, { watchCluster }];
}

/** A cluster that still accepts callers without TLS does not show them its credentials. */
function mayListCredentials({ caller, peer }: CallContext): boolean {
  if (caller === undefined) return peer() === unixPeer;
  return callAccess["baton.v1.AuthorityService/ListCredentials"]?.includes(caller.role) === true;
}

class Reader {
  wake: (() => void) | undefined;
  readonly #state: WatchState;
  /** Undefined: the whole state is due. */
  #unread: Batch[] | undefined;
  #unreadBytes = 0;

  constructor(state: WatchState) {
    this.#state = state;
  }

  offer(batch: Batch): void {
    if (this.#unread === undefined || (batch === heartbeat && this.#unread.length > 0)) return;
    if (this.#unreadBytes > Math.max(unreadBytesMin, this.#state.bytes)) this.#unread = undefined;
    else this.#unread.push(batch);
    this.#unreadBytes += batch.bytes;
    this.wake?.();
  }

  next(): Batch | undefined {
    if (this.#unread === undefined) {
      this.#unread = [];
      this.#unreadBytes = 0;
      return this.#state.whole();
    }
    const batch = this.#unread.shift();
    this.#unreadBytes -= batch?.bytes ?? 0;
    return batch;
  }
}

class Feed {
  readonly #state = new WatchState();
  readonly #readers = new Set<Reader>();
  readonly #end = new AbortController();

  constructor(source: ChangeSource, clock: Clock) {
    void this.#run(source(this.#end.signal), clock);
  }

  get hasEnded(): boolean {
    return this.#end.signal.aborted;
  }

  async *read(withAccess: boolean, signal: AbortSignal): AsyncGenerator<Buffer, void> {
    if (this.#readers.size >= watchesMax) {
      const message = `the leader already serves ${watchesMax} watches of the cluster: close a console or another watch`;
      throw new Refusal({ code: "LIMIT_EXCEEDED", message });
    }
    const reader = new Reader(this.#state);
    this.#readers.add(reader);
    signal.addEventListener("abort", () => reader.wake?.(), { once: true });
    try {
      yield first;
      while (!signal.aborted) {
        this.#end.signal.throwIfAborted();
        const batch = reader.next();
        if (batch === undefined) {
          const { promise, resolve } = Promise.withResolvers<void>();
          reader.wake = resolve;
          await promise;
        } else yield* withAccess && batch.access ? [batch.access, ...batch.pages] : batch.pages;
      }
    } finally {
      this.#readers.delete(reader);
      if (this.#readers.size === 0) this.#end.abort();
    }
  }

  async #run(changes: AsyncIterable<ClusterChange>, clock: Clock): Promise<void> {
    let isSilent = true;
    const send = (batch: Batch): void => {
      isSilent = false;
      for (const reader of this.#readers) reader.offer(batch);
    };
    using _heartbeats = clock.every(heartbeatMs, () => {
      if (isSilent) send(heartbeat);
      isSilent = true;
    });
    try {
      for await (const change of changes) await inSlices(this.#state.take(change, send), clock, this.#end.signal);
      this.#end.abort();
    } catch (error) {
      this.#end.abort(error);
    }
    for (const reader of this.#readers) reader.wake?.();
  }
}
