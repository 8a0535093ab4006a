/**
 * Notifies consumers when their stream was deleted, replaced or rolled back. A server can do each of these without
 * closing a connection.
 *
 * One request serves all consumers of a stream. Streams without consumers are not checked.
 */

import { systemClock } from "../../runtime/clock.ts";
import { everyPulse } from "../../runtime/pulse.ts";
import { BusError } from "./bus.ts";

export interface StreamSighting {
  /** Changes when a stream is deleted and created again under the same name. */
  readonly identity: string;
  readonly last: bigint;
}

export interface StreamGuardOptions {
  /** Returns undefined if the stream does not exist. Throws if the bus can't be asked. */
  see(stream: string): Promise<StreamSighting | undefined>;
  readonly intervalMs: number;
}

interface Guarded {
  readonly timer: Disposable;
  readonly consumers: Set<{ readonly identity: string; readonly fail: (error: BusError) => void }>;
  seen: StreamSighting | undefined;
}

export class StreamGuard {
  readonly #options: StreamGuardOptions;
  readonly #streams = new Map<string, Guarded>();

  constructor(options: StreamGuardOptions) {
    this.#options = options;
  }

  /** Calls `fail` once when the stream no longer has this identity or was rolled back. */
  watch(stream: string, identity: string, fail: (error: BusError) => void): Disposable {
    const guarded = this.#streams.get(stream) ?? this.#begin(stream);
    const consumer = { identity, fail };
    guarded.consumers.add(consumer);
    return {
      [Symbol.dispose]: () => {
        guarded.consumers.delete(consumer);
        if (guarded.consumers.size > 0 || this.#streams.get(stream) !== guarded) return;
        guarded.timer[Symbol.dispose]();
        this.#streams.delete(stream);
      },
    };
  }

  #begin(stream: string): Guarded {
    const check = (): void => {
      this.#options.see(stream).then(
        (sighting) => this.#compare(stream, guarded, sighting),
        // If the request fails, the connection is lost. Consumers detect that themselves.
        () => undefined,
      );
    };
    const guarded: Guarded = {
      timer: everyPulse(systemClock, this.#options.intervalMs, check),
      consumers: new Set(),
      seen: undefined,
    };
    this.#streams.set(stream, guarded);
    return guarded;
  }

  #compare(stream: string, guarded: Guarded, sighting: StreamSighting | undefined): void {
    const before = guarded.seen;
    guarded.seen = sighting;
    const wentBack = sighting !== undefined && before?.identity === sighting.identity && before.last > sighting.last;
    for (const consumer of [...guarded.consumers]) {
      if (sighting?.identity === consumer.identity && !wentBack) continue;
      guarded.consumers.delete(consumer);
      const what = sighting === undefined ? "was deleted" : wentBack ? "was rolled back" : "was replaced";
      consumer.fail(new BusError(`the stream ${stream} ${what}`));
    }
  }
}
