/** Calls a tracker, a coordinator or a NATS server once, and finds out why that fails. */
import { connectivityState } from "@grpc/grpc-js";
import type { PathFault } from "../../core/api/reach.ts";
import { type Need, spareRounds } from "../../core/reach/needs.ts";
import { systemClock } from "../../runtime/clock.ts";
import { HealthChannel } from "../rpc/client/health-client.ts";
import type { ServiceCaller } from "./reach-watch.ts";
import { type Exchange, greetGrpc, greetNats, justConnect, tryExchange } from "./small-exchange.ts";

export const callDeadlineMs = 4_000;
/** A call that takes more than this share of its time gets a second connection, for the cause of its failure. */
const diagnosisShare = 0.25;

export function callerOf({ service, endpoint }: Need, deadlineMs: number = callDeadlineMs): ServiceCaller {
  if (service === "tracker" || service === "coordinator") return new GrpcCaller(endpoint, deadlineMs);
  return { call: (_need, signal) => exchangeWithin(endpoint, greetNats, deadlineMs, signal), [Symbol.dispose]() {} };
}

async function exchangeWithin(
  endpoint: string,
  exchange: Exchange,
  deadlineMs: number,
  signal: AbortSignal,
): Promise<PathFault | undefined> {
  const limit = new AbortController();
  const end = (): void => limit.abort();
  using _timer = systemClock.after(deadlineMs, end);
  signal.addEventListener("abort", end, { once: true });
  const fault = await tryExchange(endpoint, exchange, limit.signal);
  signal.removeEventListener("abort", end);
  signal.throwIfAborted();
  return fault;
}

class GrpcCaller implements ServiceCaller {
  readonly #endpoint: string;
  readonly #deadlineMs: number;
  #channel: HealthChannel | undefined;
  #roundsSinceLarge = 0;

  constructor(endpoint: string, deadlineMs: number) {
    this.#endpoint = endpoint;
    this.#deadlineMs = deadlineMs;
  }

  async call({ hosted, rounds }: Need, signal: AbortSignal): Promise<PathFault | undefined> {
    const fault =
      hosted === "idle"
        ? await exchangeWithin(this.#endpoint, justConnect, this.#deadlineMs, signal)
        : await (this.#channel === undefined
            ? this.#callFirst(signal)
            : this.#callAgain(this.#channel, rounds, signal));
    // In a large cluster, the server would have a connection from every agent.
    if (fault !== undefined || hosted === "idle" || rounds > spareRounds) this[Symbol.dispose]();
    return fault;
  }

  [Symbol.dispose](): void {
    this.#channel?.[Symbol.dispose]();
    this.#channel = undefined;
  }

  /** A large call once a minute, and pings in between. After a failure, the next call has a new connection, and finds the cause. */
  async #callAgain(channel: HealthChannel, rounds: number, signal: AbortSignal): Promise<PathFault | undefined> {
    const bounds = { signal, deadlineMs: this.#deadlineMs };
    this.#roundsSinceLarge += rounds;
    const isLarge = this.#roundsSinceLarge + rounds > spareRounds;
    if (isLarge) this.#roundsSinceLarge = 0;
    const end = await (isLarge ? channel.ask("large", bounds) : channel.ping(bounds));
    return end === "answered" ? undefined : "no-answer";
  }

  async #callFirst(signal: AbortSignal): Promise<PathFault | undefined> {
    const deadlineMs = this.#deadlineMs;
    const channel = new HealthChannel(this.#endpoint);
    this.#channel = channel;
    this.#roundsSinceLarge = 0;
    let diagnosis: Promise<PathFault | undefined> | undefined;
    const diagnose = (): Promise<PathFault | undefined> => {
      diagnosis ??= exchangeWithin(this.#endpoint, greetGrpc, deadlineMs * (1 - diagnosisShare), signal);
      return diagnosis;
    };
    const timer = systemClock.after(deadlineMs * diagnosisShare, () => void diagnose().catch(() => undefined));
    const small = await channel.ask("small", { signal, deadlineMs }).finally(() => timer[Symbol.dispose]());
    if (small === "answered") {
      const large = await channel.ask("large", { signal, deadlineMs });
      return large === "answered" ? undefined : large === "late" ? "large-packets" : "no-answer";
    }
    const isConnected = channel.state === connectivityState.READY;
    this[Symbol.dispose]();
    const fault = await diagnose();
    // A server that is reached and ends the handshake disagrees about certificates. The status names that by itself.
    if (fault !== undefined || small === "ended") return fault;
    // The certificates of a handshake fill large packets.
    return isConnected ? "no-answer" : "large-packets";
  }
}
