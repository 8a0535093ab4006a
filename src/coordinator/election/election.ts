/**
 * Leader election: the leader is the coordinator that holds the lease with the highest term and keeps renewing it.
 *
 * A coordinator claims a term by creating the key `lease.<term>`, and a {@link LeaseRenewal} renews it. The leader stops by
 * its own clock well before the others may take over by theirs. Each clock is only compared with itself, so the clocks need
 * not agree.
 *
 * A coordinator whose disk has a trouble yields: it resigns, and claims a term only if no other coordinator does.
 */

import type { KvBucket } from "../../cluster/bus/kv.ts";
import { abortable } from "../../runtime/abortable.ts";
import type { Clock } from "../../runtime/clock.ts";
import { News } from "../../runtime/pulse.ts";
import { isAbort } from "../../runtime/retry.ts";
import type { Mirror } from "../store/mirror.ts";
import { decodeLease, encodeEntry, type Lease, leaseKey } from "../store/stored.ts";
import type { LeaseRenewal } from "./lease-renewal.ts";
import { nextTerm } from "./term-history.ts";

export interface Term {
  readonly term: bigint;
  /** Identifies this lease among all leases ever held: 24 hexadecimal digits. */
  readonly lease: string;
  /** Aborts as soon as the lease may be lost. */
  readonly signal: AbortSignal;
  /** Whether the lease is still valid by this process's clock. Call it before sending or storing anything. */
  readonly held: () => boolean;
  /** Ends the term and releases the lease. */
  readonly resign: (reason: string) => void;
}

export interface ElectionOptions {
  readonly bucket: KvBucket;
  readonly mirror: Mirror;
  readonly name: string;
  /** Endpoint at which nodes and clients reach this coordinator. */
  readonly endpoint: string;
  /** Random id of this process. */
  readonly process: string;
  /** Returns a new random lease id: 24 hexadecimal digits. */
  readonly newLease: () => string;
  /** The highest term of a state that a node holds. */
  readonly highestNodeTerm: () => bigint;
  /** A lease that was not renewed for this long has expired. */
  readonly leaseMs: number;
  /** Whether another coordinator is better able to lead. Default: no. */
  readonly shouldYield?: () => boolean;
  readonly renewal: LeaseRenewal;
  readonly clock: Clock;
  readonly random: () => number;
}

/**
 * Fractions of `leaseMs`: the interval between renewals, and the age at which a leader stops if its lease was not
 * renewed.
 */
export const renewShare = 0.2;
export const stopShare = 0.65;
/** Pause after an attempt to claim a term has failed. */
const retryMs = 50;
const electionJitterMs = 150;
/** A coordinator that has won although it yielded leads this long before it lets the others try again. */
const yieldAgainMs = 60_000;

export class Election {
  readonly #options: ElectionOptions;
  #seen: { readonly key: string; readonly beat: number; readonly sinceMs: number } | undefined;

  constructor(options: ElectionOptions) {
    this.#options = options;
  }

  /** The lease with the highest term. */
  newest(): { readonly term: bigint; readonly lease: Lease } | undefined {
    return this.#options.mirror.stored.newestLease;
  }

  /** The leader's endpoint; undefined if no coordinator leads. */
  leaderEndpoint(): string | undefined {
    const newest = this.newest();
    return newest === undefined || newest.lease.released || this.#expired() ? undefined : newest.lease.endpoint;
  }

  /** Waits until the newest lease is released or has expired, then claims the next term. Throws as {@link Mirror.reached}. */
  async win(signal: AbortSignal): Promise<Term> {
    const { bucket, mirror, renewal, leaseMs, shouldYield, clock, random } = this.#options;
    await mirror.reached(0, signal);
    await abortable(renewal.ready, signal);
    const news = new News();
    using _leases = this.#onLease(news.notify);
    for (;;) {
      const newest = this.newest();
      if (newest === undefined || newest.lease.released || this.#expired()) {
        const yields = shouldYield?.() === true;
        await clock.sleep((yields ? leaseMs : 0) + random() * electionJitterMs, signal);
        if (newest !== undefined && (await abortable(this.#hasMissedRenewal(newest.term, newest.lease), signal)))
          await mirror.passedLease(newest.lease, signal);
        else if (this.newest()?.term === newest?.term) {
          const term = nextTerm(newest?.term ?? 0n, this.#options.highestNodeTerm());
          const lease = this.#options.newLease();
          const beganMs = renewal.nowMs();
          const created = await bucket.create(leaseKey(term), this.#encode(lease, 0, false), signal);
          if (created.kind === "created") return this.#hold(term, lease, beganMs, yields, signal);
          await mirror.reachedTerm(term, signal);
        }
        await clock.sleep(retryMs, signal);
      } else await news.waitAtMost(clock, Math.max(1, Math.ceil(this.#leftMs())), signal);
    }
  }

  /** Calls the listener whenever the newest lease is renewed, released or replaced. */
  #onLease(listener: () => void): Disposable {
    const end = new AbortController();
    let known = this.newest()?.lease;
    this.#options.mirror.onChange(() => {
      const before = known;
      known = this.newest()?.lease;
      if (known !== before) listener();
    }, end.signal);
    return { [Symbol.dispose]: () => end.abort() };
  }

  /** To a coordinator whose watch has stalled, the lease of a living leader seems to have expired. */
  async #hasMissedRenewal(term: bigint, seen: Lease): Promise<boolean> {
    const key = leaseKey(term);
    const found = seen.released ? undefined : await this.#options.bucket.read(key);
    return found !== undefined && found.value.length > 0 && decodeLease(key, found.value).beat > seen.beat;
  }

  #expired(): boolean {
    return this.#leftMs() <= 0;
  }

  /** Time until the newest lease expires, counted from when this coordinator first saw its last renewal. */
  #leftMs(): number {
    const newest = this.newest();
    if (newest === undefined) return 0;
    const key = leaseKey(newest.term);
    const now = this.#options.clock.monotonicMs();
    if (this.#seen?.key !== key || this.#seen.beat !== newest.lease.beat)
      this.#seen = { key, beat: newest.lease.beat, sinceMs: now };
    return this.#options.leaseMs - (now - this.#seen.sinceMs);
  }

  #hold(term: bigint, lease: string, beganMs: number, hasYielded: boolean, outer: AbortSignal): Term {
    const { renewal, leaseMs, process } = this.#options;
    const end = new AbortController();
    // Not `AbortSignal.any`: its signal asks all its sources whenever it is read, and a leader reads it before every action.
    const { signal } = end;
    if (outer.aborted) end.abort(outer.reason);
    outer.addEventListener("abort", () => end.abort(outer.reason), { signal });
    renewal.hold(leaseKey(term), this.#lease(lease, 0, false), process, beganMs);
    const held = (): boolean => !signal.aborted && renewal.ageMs() < leaseMs * stopShare;
    const resign = (reason: string): void => end.abort(new Error(reason));
    const own: Term = { term, lease, signal, held, resign };
    void this.#watchOver(own, hasYielded ? yieldAgainMs : 0);
    return own;
  }

  /** Ends the term when the lease is too old, another coordinator has a newer one, or this one should yield. */
  async #watchOver({ term, held, signal, resign }: Term, yieldAfterMs: number): Promise<void> {
    const { renewal, leaseMs, shouldYield, clock } = this.#options;
    const yieldFromMs = clock.monotonicMs() + yieldAfterMs;
    const news = new News();
    using _leases = this.#onLease(news.notify);
    try {
      for (;;) {
        const newest = this.newest();
        if (newest !== undefined && newest.term > term)
          return resign(`${newest.lease.leader} holds the newer term ${newest.term}`);
        if (!held()) return resign(`the lease of term ${term} could not be renewed in time`);
        if (clock.monotonicMs() >= yieldFromMs && shouldYield?.() === true)
          return resign("this coordinator can't write to its disk, and another one can");
        await news.waitAtMost(clock, Math.max(1, Math.ceil(leaseMs * stopShare - renewal.ageMs())), signal);
      }
    } catch (error) {
      if (!isAbort(error, signal)) resign(`the lease of term ${term} can't be read: ${String(error)}`);
    } finally {
      renewal.release();
    }
  }

  #encode(own: string, beat: number, released: boolean): Uint8Array {
    return encodeEntry(this.#lease(own, beat, released), this.#options.process);
  }

  #lease(own: string, beat: number, released: boolean): Lease {
    const { name, endpoint } = this.#options;
    return { leader: name, endpoint, process: own, beat, released };
  }
}
