/** The peers' names in the cluster. The configuration has only their addresses, and the trackers have only their names. */
import type { FloatingAddressView } from "../../core/api/views.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export interface PeerNamesParts {
  peers(): readonly IpAddress[];
  /** Asks a coordinator for the floating addresses of this instance. */
  list(signal: AbortSignal): Promise<readonly FloatingAddressView[]>;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Pauses between two questions. They grow while a peer has no name, because it may not belong to the cluster. */
const pauseMinMs = 500;
const pauseMaxMs = 30_000;

export class PeerNames {
  readonly #parts: PeerNamesParts;
  /** A name stays known when the answer lacks it, as after a change of the leader. */
  readonly #names = new Map<IpAddress, string>();
  #wake = new AbortController();

  constructor(parts: PeerNamesParts) {
    this.#parts = parts;
  }

  of(peer: IpAddress): string | undefined {
    return this.#names.get(peer);
  }

  /** Asks now. Call it when a peer without a name has changed its role. */
  hurry(): void {
    this.#wake.abort();
  }

  /** Throws the abort reason. */
  async run(signal: AbortSignal): Promise<never> {
    const { peers, clock } = this.#parts;
    for (let pauseMs = pauseMinMs; ;) {
      this.#wake = new AbortController();
      if (peers().length > 0) await this.#ask(signal);
      const isComplete = peers().every((peer) => this.#names.has(peer));
      const stop = AbortSignal.any([signal, this.#wake.signal]);
      await clock.sleep(isComplete ? pauseMaxMs : pauseMs, stop).catch(() => signal.throwIfAborted());
      pauseMs = this.#wake.signal.aborted ? pauseMinMs : Math.min(2 * pauseMs, pauseMaxMs);
    }
  }

  async #ask(signal: AbortSignal): Promise<void> {
    const { peers, list, log } = this.#parts;
    try {
      for (const { instance, connected, ownAddresses } of (await list(signal)).flatMap(({ hosts }) => hosts))
        for (const address of ownAddresses)
          if (peers().includes(address) && (connected || !this.#names.has(address))) this.#names.set(address, instance);
    } catch (error) {
      signal.throwIfAborted();
      log.debug({ error }, "could not ask for the names of the peers; trying again");
    }
  }
}
