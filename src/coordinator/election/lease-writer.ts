/** Writes a held lease to the store at intervals, and marks it as released at the end. */
import type { KvBucket } from "../../cluster/bus/kv.ts";
import type { Clock } from "../../runtime/clock.ts";
import { decodeLease, encodeEntry, type Lease } from "../store/stored.ts";

export interface HeldLease {
  readonly key: string;
  readonly lease: Lease;
  readonly writer: string;
}

export interface LeaseWriterOptions {
  /** Called before every write. */
  readonly bucket: () => Promise<KvBucket>;
  /** Connects to another server. The present one may be gone without having closed the connection. */
  readonly reconnect: () => void;
  readonly intervalMs: number;
  /** A lease that was not renewed for this long stays lost. */
  readonly validMs: number;
  /** When the newest renewal began that has succeeded, by the monotonic time of `clock`. */
  readonly renewedMs: () => number;
  readonly onRenewed: (beganMs: number) => void;
  /** While the coordinator hangs, its lease is not renewed. */
  readonly hangs: () => boolean;
  readonly clock: Clock;
}

/** Failed writes in a row after which the writer connects to another server. */
const reconnectAfter = 2;

export class LeaseWriter {
  readonly #options: LeaseWriterOptions;
  #held: HeldLease | undefined;
  /** The lease that the store is known to have: its last write succeeded, and the connection has held since. */
  #stored: HeldLease | undefined;
  /** Failed writes in a row. */
  #failures = 0;
  /** Writes are made one after the other, so that a release is the last one. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(options: LeaseWriterOptions) {
    this.#options = options;
  }

  /** Renews the held lease until the signal aborts. Throws the abort reason. */
  async run(signal: AbortSignal): Promise<never> {
    const { clock, intervalMs, hangs } = this.#options;
    for (let beat = 1; ; beat++) {
      await clock.sleep(intervalMs, signal);
      const own = this.#held;
      if (own === undefined || hangs()) continue;
      this.#last = this.#last.then(() => this.#renew(own, beat));
      await this.#last;
    }
  }

  /** Releases the previous lease, and renews this one from now on. */
  hold(lease: HeldLease): void {
    void this.release();
    this.#held = lease;
  }

  /** Resolves when all writes have ended. */
  async release(): Promise<void> {
    const own = this.#held;
    this.#held = undefined;
    if (own !== undefined) this.#last = this.#last.then(() => this.#write(own, 0, true));
    await this.#last;
  }

  /** The connection was lost or has come back, so the store may have lost the lease. */
  noteConnectionChange(): void {
    this.#stored = undefined;
  }

  async #renew(own: HeldLease, beat: number): Promise<void> {
    const { clock, validMs, renewedMs, onRenewed } = this.#options;
    const beganMs = clock.monotonicMs();
    const done = await this.#write(own, beat, false);
    const isValid = clock.monotonicMs() - renewedMs() < validMs;
    if (done && isValid && this.#held === own) onRenewed(beganMs);
  }

  /** False if it is not known to have happened. */
  async #write(own: HeldLease, beat: number, released: boolean): Promise<boolean> {
    const { key, lease, writer } = own;
    let done = false;
    try {
      const bucket = await this.#options.bucket();
      if (this.#stored === own || (await isIn(bucket, own)))
        done = await bucket.renew(key, encodeEntry({ ...lease, beat, released }, writer));
    } catch {
      // The next write tries again.
    }
    this.#stored = done ? own : undefined;
    this.#failures = done ? 0 : this.#failures + 1;
    if (this.#failures > 0 && this.#failures % reconnectAfter === 0) this.#options.reconnect();
    return done;
  }
}

/** In a store that was emptied, the lease would explain the nodes' states (SPEC F7). So it must not be written there. */
async function isIn(bucket: KvBucket, { key, lease }: HeldLease): Promise<boolean> {
  const found = await bucket.read(key);
  return found !== undefined && decodeLease(key, found.value).process === lease.process;
}
