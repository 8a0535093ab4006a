/** Chooses the sockets that the orders of one drain end. One listing serves many steps, and a waiting socket has no object. */
import type { TcpSocket, TcpSocketName } from "../kernel/sockets/sock-diag-codec.ts";
import type { SocketRow } from "../kernel/sockets/socket-row.ts";
import { type CutChoice, matcherOf, type Orders } from "./cut-choice.ts";
import { hasEnded } from "./open-connections.ts";
import { SocketQueue } from "./socket-queue.ts";

/** Visits those of the sockets that still exist, with tcp_info. */
export type SocketLookUp = (sockets: readonly TcpSocketName[], visit: (row: SocketRow) => void) => void;

interface Waiting {
  readonly queue: SocketQueue;
  matches(row: SocketRow): boolean;
}

const socketsPerBatch = 2_000;
/** A gradual cut of many connections ends early by the time of so many listings, which leaves room for the last ones. */
const reservedListings = 3;
/** In other states the connection is opening or about to end. */
const idleStates = ["ESTABLISHED", "FIN_WAIT1", "FIN_WAIT2", "CLOSE_WAIT"];
const silenceOf = (row: SocketRow): number => (idleStates.includes(row.state) ? row.silentMs : 0);

/** The time over which to spread a cut that must have ended after `overMs`. */
export function spreadMs(overMs: number, listingMs: number): number {
  return Math.max(overMs / 2, overMs - reservedListings * listingMs);
}

export class SocketCuts {
  readonly #choice: CutChoice;
  #closeIdleMs: number | undefined;
  readonly #idle: Waiting = {
    queue: new SocketQueue(),
    matches: (row) => this.#closeIdleMs !== undefined && silenceOf(row) >= this.#closeIdleMs,
  };
  /** By the id of their order. */
  #ordered: ReadonlyMap<number, Waiting> = new Map();
  /** Older kernels keep a closed socket after its cut. */
  readonly #cutOrphans = new Set<bigint>();

  constructor(choice: CutChoice) {
    this.#choice = choice;
  }

  /** Whether the last listing knew all orders that still have work. */
  hasListed(orders: Orders): boolean {
    return this.#choice.open(orders).every(({ id }) => this.#ordered.has(id));
  }

  beginListing(orders: Orders): void {
    this.#closeIdleMs = orders.closeIdleMs;
    this.#ordered = new Map(
      this.#choice.open(orders).map((order): [number, Waiting] => {
        const isNamed = matcherOf(order, "tcp");
        const takesAll = order.client === undefined && order.ports === undefined;
        const queue = this.#ordered.get(order.id)?.queue ?? new SocketQueue();
        return [order.id, { queue, matches: (row) => takesAll || isNamed({ peer: row.remote, port: row.localPort }) }];
      }),
    );
    for (const { queue } of [this.#idle, ...this.#ordered.values()]) queue.clear();
  }

  add(row: SocketRow): void {
    if (this.#wasCut(row)) return;
    if (this.#idle.matches(row)) this.#idle.queue.add(row, silenceOf(row));
    else for (const { queue, matches } of this.#ordered.values()) if (matches(row)) queue.add(row, silenceOf(row));
  }

  /** Reads each socket again, because it may have ended or carried data since the listing. Reset a batch before you take the next. */
  *due(lookUp: SocketLookUp, orders: Orders, nowMs: number): Generator<TcpSocket[]> {
    yield* this.#take(lookUp, this.#idle.queue, this.#idle.queue.size);
    for (const order of this.#choice.open(orders)) {
      const queue = this.#ordered.get(order.id)?.queue;
      if (queue !== undefined) yield* this.#take(lookUp, queue, this.#choice.due(order, "sockets", queue.size, nowMs));
    }
  }

  *#take(lookUp: SocketLookUp, queue: SocketQueue, count: number): Generator<TcpSocket[]> {
    const reasons = [...this.#ordered.values(), this.#idle];
    for (let left = count; left > 0; left -= socketsPerBatch) {
      const open: TcpSocket[] = [];
      lookUp(queue.take(Math.min(left, socketsPerBatch)), (row) => {
        if (hasEnded(row) || this.#wasCut(row) || !reasons.some(({ matches }) => matches(row))) return;
        open.push(row.toSocket());
        if (row.inode === 0) this.#cutOrphans.add(row.cookie);
      });
      yield open;
    }
  }

  #wasCut(row: SocketRow): boolean {
    return row.inode === 0 && this.#cutOrphans.has(row.cookie);
  }
}
