/**
 * Decides which addresses must be listed again, and when: the kernel has dropped a tracking entry whose connection may
 * still be open, or has reported a connection of which it saw no handshake.
 *
 * Entries of stray packets end at once, and then no listing is needed. For these reasons an address is listed at most
 * once a second.
 */
import type { IpAddress } from "../../core/flow/address.ts";
import { type FlowKey, flowKeyText } from "../../core/flow/flow.ts";

/** Shortest time between two such listings of an address. */
const relistIntervalMs = 1_000;
/** With more unconfirmed connections, the address is listed even if all of them end. */
const doubtedMax = 10_000;

interface Relisting {
  readonly dueMs: number;
  /** Connections that were reported without a handshake and are not confirmed yet. */
  readonly doubted: Set<string>;
  certain: boolean;
}

export class Relistings {
  readonly #at = new Map<IpAddress, Relisting>();

  /** Schedules a listing because a connection has ended or begun without an event. */
  certain(address: IpAddress, nowMs: number): void {
    this.#soon(address, nowMs).certain = true;
  }

  /** Schedules a listing, unless a later event settles this unconfirmed connection first. */
  doubt(key: FlowKey, nowMs: number): void {
    const relisting = this.#soon(key.address, nowMs);
    if (relisting.doubted.size < doubtedMax) relisting.doubted.add(flowKeyText(key));
    else relisting.certain = true;
  }

  /** Called when a later event shows the state of the connection. */
  settle(key: FlowKey): void {
    this.#at.get(key.address)?.doubted.delete(flowKeyText(key));
  }

  /** Removes and returns the addresses that must be listed now. */
  takeDue(nowMs: number): readonly IpAddress[] {
    const due = [...this.#at].filter(([, { dueMs }]) => dueMs <= nowMs);
    for (const [address] of due) this.#at.delete(address);
    return due.flatMap(([address, { certain, doubted }]) => (certain || doubted.size > 0 ? [address] : []));
  }

  #soon(address: IpAddress, nowMs: number): Relisting {
    const known = this.#at.get(address);
    if (known !== undefined) return known;
    const relisting = { dueMs: nowMs + relistIntervalMs, doubted: new Set<string>(), certain: false };
    this.#at.set(address, relisting);
    return relisting;
  }
}
