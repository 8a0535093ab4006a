/**
 * Lets one process at a time read a durable subscription. Replicas hold the lock only for events that are delivered again.
 *
 * The lock is a push consumer that delivers nothing, to an inbox of its holder. NATS refuses to change that inbox while
 * somebody subscribes to it, so the lock is free as soon as the holder's connection ends. NATS needs minutes to notice a dead
 * host. Therefore the holder also changes the consumer's description regularly.
 */
import { hostname } from "node:os";
import { AckPolicy, type ConsumerInfo, DeliverPolicy, type NatsConnection, NatsError, nanos } from "nats";
import { abortable } from "../../runtime/abortable.ts";
import { sleep } from "../../runtime/retry.ts";
import { consumerOf, type Durable, findConsumer, removeConsumer, silentSubject } from "./durable.ts";
import { Patience, type Waiting } from "./patience.ts";
import { abandonedMs } from "./subject-reads.ts";

/** A reader that has lost the lock notices it at its next renewal. Until then, two processes may get the same events. */
const renewalMs = 3_000;
const pollMs = 500;
/** A waiting process removes a lock that has not changed for so long. */
const unchangedMaxMs = { bound: 20_000, unbound: 2_000 } as const;
const beforeTime = ", seen at ";

export interface LockOptions {
  readonly durable: Durable;
  readonly connection: NatsConnection;
  /** The same for all single readers of a connection, so that a program never waits for a loop that it has abandoned. */
  readonly inbox: string;
  readonly onNotice: (text: string) => void;
}

export interface HeldLock extends Disposable {
  /** Another process has taken the lock, because this one was paused or disconnected. */
  readonly lost: AbortSignal;
}

/** The process that has the lock, as in "process 4711 on web-1". */
export function holderOf(lock: ConsumerInfo | undefined): string | undefined {
  return lock?.push_bound ? lock.config.description?.split(beforeTime)[0] : undefined;
}

export class ReaderLock {
  readonly #options: LockOptions;
  readonly #inbox: string;
  #seen: { readonly state: string; readonly sinceMs: number } | undefined;

  constructor(options: LockOptions) {
    this.#options = options;
    this.#inbox = `${options.inbox}.${options.durable.stream}.${options.durable.name}`;
  }

  acquire(waiting: Waiting): Promise<HeldLock> {
    return this.#hold(() => this.#wait(waiting), waiting.signal);
  }

  /** Undefined if another process has the lock, or NATS does not answer. */
  async acquireIfFree(signal: AbortSignal): Promise<HeldLock | undefined> {
    let holder: string | undefined;
    try {
      return await this.#hold(async () => {
        holder = await abortable(this.#claim(), signal);
        if (holder !== undefined) throw new Error(`${holder} has the lock`);
      }, signal);
    } catch (error) {
      if (holder !== undefined || error instanceof NatsError) return undefined;
      throw error;
    }
  }

  /** `take` resolves when this process has the lock. */
  async #hold(take: () => Promise<void>, signal: AbortSignal): Promise<HeldLock> {
    const subscription = this.#options.connection.subscribe(this.#inbox, { callback: () => undefined });
    const [released, lost] = [new AbortController(), new AbortController()];
    const release = (): void => {
      signal.removeEventListener("abort", release);
      released.abort();
      subscription.unsubscribe();
    };
    try {
      await take();
      signal.throwIfAborted();
    } catch (error) {
      release();
      throw error;
    }
    signal.addEventListener("abort", release);
    this.#renewUntilLost(released.signal).then(
      () => lost.abort(),
      () => undefined,
    );
    return { lost: lost.signal, [Symbol.dispose]: release };
  }

  async #wait(waiting: Waiting): Promise<void> {
    const { durable, onNotice } = this.#options;
    const patience = new Patience(waiting);
    // The first refusal may come from a process that has just ended.
    const noticeAt = 2;
    for (let refusals = 0; ;) {
      try {
        const holder = await abortable(this.#claim(), waiting.signal);
        if (holder === undefined) {
          if (refusals >= noticeAt) onNotice(`the durable subscription ${durable.name} continues in this process`);
          return;
        }
        patience.noteSuccess();
        if (++refusals === noticeAt)
          onNotice(`${holder} reads the durable subscription ${durable.name}; waiting until it stops`);
        await sleep(pollMs, waiting.signal);
      } catch (error) {
        await patience.outlast(error);
      }
    }
  }

  async #renewUntilLost(signal: AbortSignal): Promise<void> {
    do await sleep(renewalMs, signal);
    while ((await this.#claim().catch(() => undefined)) === undefined);
  }

  /** Takes or renews the lock, or returns its holder. Throws if another process is faster. */
  async #claim(): Promise<string | undefined> {
    const { durable } = this.#options;
    const { manager, stream } = durable;
    let lock = await findConsumer(durable, "lock");
    if (lock !== undefined && lock.config.deliver_subject !== this.#inbox) {
      if (this.#isStale(lock)) {
        await removeConsumer(durable, "lock");
        lock = undefined;
      } else if (lock.push_bound) return holderOf(lock) ?? "another process";
    }
    const description = `process ${process.pid} on ${hostname()}${beforeTime}${new Date().toISOString()}`;
    const own = { deliver_subject: this.#inbox, description };
    if (lock !== undefined) await manager.consumers.update(stream, lock.name, own);
    else
      await manager.consumers.add(stream, {
        ...own,
        durable_name: consumerOf(durable, "lock"),
        filter_subject: silentSubject(stream),
        deliver_policy: DeliverPolicy.New,
        ack_policy: AckPolicy.None,
        inactive_threshold: nanos(abandonedMs),
      });
    return undefined;
  }

  /** An unbound lock can't be changed either while somebody subscribes to all subjects. */
  #isStale({ config, push_bound }: ConsumerInfo): boolean {
    const state = `${push_bound} ${config.description}`;
    if (this.#seen?.state !== state) this.#seen = { state, sinceMs: performance.now() };
    return performance.now() - this.#seen.sinceMs >= unchangedMaxMs[push_bound ? "bound" : "unbound"];
  }
}
