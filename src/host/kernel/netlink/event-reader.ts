/**
 * Reads the events of a netlink socket, and hands them over in batches.
 *
 * The kernel's receive buffer holds the events while this process is busy. If it overflows, the handler is told.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { systemClock } from "../../../runtime/clock.ts";
import { News } from "../../../runtime/pulse.ts";
import { isAbort } from "../../../runtime/retry.ts";
import { DatagramSlots } from "../datagram-slots.ts";
import { datagramBytes, type NetlinkSocket } from "./netlink.ts";

export interface EventSource<Records> extends Disposable {
  /** Already subscribed. */
  readonly socket: NetlinkSocket;
  /** Adds one datagram, a view that is valid only during the call. Must accept malformed bytes. */
  add(datagram: Uint8Array): void;
  /** Returns the records since the last call. */
  take(): Records;
}

export interface EventHandlers<Records> {
  readonly handle: (records: Records) => void;
  /** Called when events were lost before this call, and none since. Read the state again. */
  readonly overflow: () => void;
  /** Called when the subscription has ended unexpectedly. No other call follows. */
  readonly fail: (error: Error) => void;
  /** Time between two readings while events keep coming, because waking up for each costs more than reading it. */
  readonly gatherMs?: (lastDatagrams: number, readingsInRow: number) => number;
}

/** A batch ends when it has so many datagrams, so that it does not occupy the thread for long. */
const batchDatagramsMax = 512;
/** Enough for the events that a buffer of 32 MiB holds. */
const queuedBatchesMax = 128;
/** A wait of this length for the next event ends a row of readings. */
const silenceMs = 200;
const datagramsPerCall = 16;
/** All readers use them, because each reads its datagrams synchronously. */
const slots = new DatagramSlots(datagramsPerCall, datagramBytes);

interface Batch {
  readonly datagrams: number;
  readonly end: "full" | "empty" | "overflow";
}

export class EventReader<Records> implements Disposable {
  readonly #source: EventSource<Records>;
  readonly #handlers: EventHandlers<Records>;
  readonly #closed = new AbortController();
  readonly #hurry = new News();
  #hasOverflowed = false;

  /** Owns the source. */
  constructor(source: EventSource<Records>, handlers: EventHandlers<Records>) {
    this.#source = source;
    this.#handlers = handlers;
    const { signal } = this.#closed;
    this.#run(signal).catch((error: Error) => isAbort(error, signal) || handlers.fail(error));
  }

  /** Closes the socket. No handler is called any more. */
  [Symbol.dispose](): void {
    this.#closed.abort();
    this.#source[Symbol.dispose]();
  }

  /** Reads what the kernel has queued, without a pause. Returns false if events keep coming faster than it reads. */
  async readQueued(): Promise<boolean> {
    for (let batches = 0; batches < queuedBatchesMax && !this.#closed.signal.aborted; batches++) {
      if (this.#readBatch().end === "empty") return true;
      await nextTurn();
    }
    return false;
  }

  /** Ends the pause in which events gather. */
  hurry(): void {
    this.#hurry.notify();
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { gatherMs } = this.#handlers;
    for (let inRow = 0; ;) {
      const emptyMs = systemClock.monotonicMs();
      await this.#source.socket.readable(signal);
      if (systemClock.monotonicMs() - emptyMs >= silenceMs) inRow = 0;
      for (let read = await this.#readAll(signal); read > 0 && gatherMs; read = await this.#readAll(signal))
        await this.#hurry.waitAtMost(systemClock, gatherMs(read, ++inRow), signal);
    }
  }

  async #readAll(signal: AbortSignal): Promise<number> {
    for (let total = 0; ; await nextTurn()) {
      signal.throwIfAborted();
      const { datagrams, end } = this.#readBatch();
      signal.throwIfAborted();
      total += datagrams;
      if (end === "empty") return total;
    }
  }

  /**
   * After an overflow, the kernel drops all events without notice until the queue is empty. The overflow is therefore
   * reported when the queue has been read to its end, or overflows again. A caller that reads the state after that misses
   * nothing.
   */
  #readBatch(): Batch {
    const batch = this.#receive();
    if (batch.datagrams > 0) this.#handlers.handle(this.#source.take());
    if (batch.end === "full" || this.#closed.signal.aborted) return batch;
    if (this.#hasOverflowed) this.#handlers.overflow();
    this.#hasOverflowed = batch.end === "overflow";
    return batch;
  }

  #receive(): Batch {
    let datagrams = 0;
    while (datagrams < batchDatagramsMax) {
      const received = this.#source.socket.receiveMany(slots);
      if (typeof received !== "number") return { datagrams, end: received };
      for (let slot = 0; slot < received; slot++, datagrams++) {
        const datagram = slots.datagram(slot);
        if (datagram === undefined) return { datagrams, end: "overflow" };
        this.#source.add(datagram);
      }
    }
    return { datagrams, end: "full" };
  }
}
