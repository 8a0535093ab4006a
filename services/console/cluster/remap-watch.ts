/** Follows one remap for a page that shows it: its state, its curve, and who owns the connections of its address. */
import { CallFailed } from "../../../src/cluster/rpc/client/failover.ts";
import { isEnded, merged, type RemapEvent, type Sample } from "../model/curve.ts";
import { type Owners, plain, type RemapRow } from "../model/tables.ts";
import { type Connection, countOwners } from "./connection.ts";
import type { Mirror } from "./mirror.ts";

/** Changes within this time go into one event. */
const gatherMs = 40;
const countPauseMs = 1_000;
const retryMs = 1_000;

export class RemapWatch {
  readonly #connection: Connection;
  readonly #mirror: Mirror;
  readonly #send: (event: RemapEvent) => void;
  #remap: RemapRow | undefined;
  #stored: readonly Sample[] = [];
  #owners: Owners | undefined;
  #timer: Disposable | undefined;

  constructor(connection: Connection, mirror: Mirror, send: (event: RemapEvent) => void) {
    this.#connection = connection;
    this.#mirror = mirror;
    this.#send = send;
  }

  /** Returns when the signal has aborted, or when there is nothing more to learn. */
  async run(id: string, signal: AbortSignal): Promise<void> {
    signal.addEventListener("abort", () => this.#timer?.[Symbol.dispose]());
    await Promise.allSettled([this.#watch(id, signal), this.#readStored(id, signal), this.#count(signal)]);
  }

  async #watch(id: string, signal: AbortSignal): Promise<void> {
    const { client, clock } = this.#connection;
    while (this.#remap === undefined || !isEnded(this.#remap)) {
      try {
        for await (const remap of client.watchRemap(id, { signal })) {
          const { samples: _inCurve, ...state } = remap;
          this.#remap = plain(state);
          this.#mirror.remaps.take(plain(remap), true);
          this.#sendSoon();
        }
      } catch (error) {
        if (error instanceof CallFailed && ["UNKNOWN_REMAP", "INVALID_ARGUMENT"].includes(error.code))
          return this.#send({ fault: this.#connection.faultOf(error) });
      }
      await clock.sleep(retryMs, signal);
    }
  }

  /** Tries again until the page is closed, because NATS may not be connected yet. */
  async #readStored(id: string, signal: AbortSignal): Promise<void> {
    while (this.#connection.connectEvents !== undefined) {
      try {
        for await (const samples of this.#mirror.events.samples(id, signal)) {
          this.#stored = merged(this.#stored, samples);
          this.#sendSoon();
        }
      } catch {
        // The event feed tells the page why NATS can't be read.
      }
      await this.#connection.clock.sleep(retryMs, signal);
    }
  }

  async #count(signal: AbortSignal): Promise<void> {
    const { client, clock } = this.#connection;
    while (this.#remap === undefined || !isEnded(this.#remap)) {
      const address = this.#remap?.address;
      if (address !== undefined) {
        const counted = await countOwners(client, address, signal).catch(() => undefined);
        this.#owners = counted?.complete ? (counted.byAddress.get(address) ?? {}) : undefined;
        this.#sendSoon();
      }
      await clock.sleep(address === undefined ? gatherMs : countPauseMs, signal);
    }
  }

  #sendSoon(): void {
    this.#timer ??= this.#connection.clock.after(gatherMs, () => {
      this.#timer = undefined;
      const remap = this.#remap;
      const owners = this.#owners;
      if (remap === undefined) return;
      const curve = merged(this.#stored, this.#mirror.remaps.curveOf(remap.id));
      this.#send({ remap, curve, ...(owners && !isEnded(remap) && { owners }) });
    });
  }
}
