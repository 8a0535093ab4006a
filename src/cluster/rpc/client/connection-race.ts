/**
 * Keeps a caller from waiting for a host that is gone. If a connection takes long, the other coordinators are connected
 * too, and the slow one is skipped as soon as one of them is ready. Its connection goes on, and serves later calls.
 */
import { type ChannelInterface, connectivityState } from "@grpc/grpc-js";
import { sleep } from "../../../runtime/retry.ts";
import { timeoutError } from "../codec/errors.ts";

/** How long one coordinator alone is connected. */
const headStartMs = 300;
const pollMs = 10;

export interface RaceTerms {
  readonly endpoint: string;
  readonly endpoints: readonly string[];
  readonly channelOf: (endpoint: string) => ChannelInterface;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

export class ConnectionRace {
  /** Channels that have not connected or failed yet: since when, by performance.now(). */
  readonly #sinceMs = new WeakMap<ChannelInterface, number>();
  #hasEnded = false;

  /** Returns when the connection is made or refused. Throws a ServiceError if the endpoint should be skipped. */
  async connect({ endpoint, endpoints, channelOf, timeoutMs, signal }: RaceTerms): Promise<void> {
    const channel = channelOf(endpoint);
    const beganMs = performance.now();
    const isReady = (other: string): boolean => this.#state(channelOf(other)) === connectivityState.READY;
    while (isPending(this.#state(channel))) {
      const pendingMs = Math.round(performance.now() - (this.#sinceMs.get(channel) ?? 0));
      if (pendingMs >= headStartMs && endpoints.filter(isReady).length > 0) throw timeoutError(pendingMs, "connection");
      // The connection may have begun long ago, and nobody has looked at it since.
      if (pendingMs >= timeoutMs && performance.now() - beganMs >= headStartMs)
        throw timeoutError(timeoutMs, "connection");
      await sleep(pollMs, signal);
      if (this.#hasEnded) throw new Error("the client is closed");
    }
  }

  /** The channels are closed, so no others may be opened. */
  end(): void {
    this.#hasEnded = true;
  }

  /** Begins to connect. */
  #state(channel: ChannelInterface): connectivityState {
    const isIdle = channel.getConnectivityState(false) === connectivityState.IDLE;
    const state = channel.getConnectivityState(true);
    if (!isPending(state)) this.#sinceMs.delete(channel);
    else if (isIdle || !this.#sinceMs.has(channel)) this.#sinceMs.set(channel, performance.now());
    return state;
  }
}

function isPending(state: connectivityState): boolean {
  return state === connectivityState.IDLE || state === connectivityState.CONNECTING;
}
