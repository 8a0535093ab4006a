/** Counts the connections of one drain that ended when their server stopped. */
import { Interruptions, type ListenersByPort } from "../../core/flow/interruptions.ts";
import type { ConntrackRecord } from "../../core/flow/observe.ts";
import type { SocketList } from "../../host/kernel/sockets/socket-list.ts";
import type { Clock } from "../../runtime/clock.ts";

export class DrainInterruptions {
  /** The two kinds are listed at different times. */
  readonly #sockets = new Interruptions();
  readonly #translated = new Interruptions();
  readonly #listeners: () => ListenersByPort;
  readonly #clock: Clock;

  constructor(listeners: () => ListenersByPort, clock: Clock) {
    this.#listeners = listeners;
    this.#clock = clock;
  }

  get count(): number {
    return this.#sockets.count + this.#translated.count;
  }

  /** The socket of a stopped server stays until the client has read its data, but has no inode any more. */
  noteSockets(sockets: SocketList): void {
    const open = new Map<number, number>();
    sockets.forEach(({ inode, localPort }) => {
      if (inode !== 0) open.set(localPort, (open.get(localPort) ?? 0) + 1);
    });
    this.#sockets.note({ nowMs: this.#clock.monotonicMs(), open, listeners: this.#listeners() });
  }

  /** Docker listens at each published port while its container runs. */
  noteTranslated(records: readonly ConntrackRecord[]): void {
    const open = new Map<number, number>();
    for (const { original } of records)
      open.set(original.destinationPort, (open.get(original.destinationPort) ?? 0) + 1);
    this.#translated.note({ nowMs: this.#clock.monotonicMs(), open, listeners: this.#listeners() });
  }
}
