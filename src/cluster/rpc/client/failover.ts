/**
 * Calls the leading coordinator. Skips coordinators that do not answer, follows a follower's hint to the leader, and
 * retries while a leader is being elected. Owns one connection for each service and endpoint that it has called.
 */

import type { Client } from "@grpc/grpc-js";
import type { Cause } from "../../../core/api/cause.ts";
import type { ErrorCode } from "../../../core/api/error.ts";
import { currentEndpoints, type EndpointList, endpointForms, parseEndpoint } from "../../../runtime/endpoint.ts";
import { sleep } from "../../../runtime/retry.ts";
import type { Identity } from "../../authority/identity.ts";
import {
  causeOf,
  fromServiceError,
  isUnreachable,
  type ReceivedError,
  timeoutError,
  wasNeverSent,
} from "../codec/errors.ts";
import {
  type ClientConstructor,
  checkEndpoint,
  dial,
  type StreamMethodName,
  type StreamTypes,
  serverStream,
  type TlsOptions,
  type UnaryMethodName,
  type UnaryTypes,
  unary,
} from "./client.ts";
import { ConnectionRace } from "./connection-race.ts";
import { markInDoubt } from "./in-doubt.ts";
import { Route, type TryOutcome } from "./route.ts";

/** A call was refused, or no coordinator answered it. */
export class CallFailed extends Error {
  override readonly name = "CallFailed";
  readonly received: ReceivedError;
  /** No coordinator that could execute the call was reached. */
  readonly unreachable: boolean;
  /** The call may have changed something in spite of this error. */
  readonly inDoubt: boolean;

  constructor(received: ReceivedError, unreachable = false, inDoubt = false) {
    super(received.message);
    this.received = received;
    this.unreachable = unreachable;
    this.inDoubt = inDoubt;
  }

  /** Why the call failed: `UNREACHABLE` if no coordinator has answered. Codes never change their meaning; messages may. */
  get code(): ErrorCode {
    return isUnreachable(this.received) ? "UNREACHABLE" : this.received.code;
  }
}

// A program may have two copies of this class: the ES module's and the CommonJS one's. `instanceof` accepts the errors of both.
const callFailedMark = Symbol.for("baton.CallFailed");
Object.defineProperty(CallFailed.prototype, callFailedMark, { value: true });
Object.defineProperty(CallFailed, Symbol.hasInstance, {
  value(this: unknown, error: unknown): boolean {
    if (this === CallFailed) return callFailedMark in Object(error);
    return Function.prototype[Symbol.hasInstance].call(this, error);
  },
});

export function hasCause(error: unknown, cause: Cause): boolean {
  return error instanceof CallFailed && error.received.cause === cause;
}

/** Time limit for one coordinator to answer one call. */
const defaultTimeoutMs = 5_000;
export interface FailoverOptions {
  /** Time limit for one coordinator to answer one call. Default: 5000. */
  readonly timeoutMs?: number;
  /** Called once for each call that has to wait for a leader, with the reasons. */
  readonly onWaiting?: (reasons: readonly string[]) => void;
  /** Called when a call begins. */
  readonly onCall?: () => void;
  /** Default: the identity of this process. */
  readonly security?: TlsOptions | Identity | undefined;
}

/** Time after which a waiting caller is told the reasons. */
const tellWaitingMs = 3_000;
/**
 * A leader whose store did not confirm a change gives up, because it is unknown whether the change was made. The next leader
 * knows, and a repeated request returns what the first one did. After so many such answers the store is the cause.
 */
const unconfirmedMax = 4;
/** Delay before an interrupted stream is opened again. */
const resumeWaitMs = 250;
/** Longest silence of a stream with heartbeats. */
const silenceMaxMs = 5_000;

interface CallTerms {
  readonly signal: AbortSignal;
  /**
   * The call can safely be repeated. Otherwise a call that may have been executed is not repeated, and the caller learns
   * that its outcome is unknown.
   */
  readonly repeatable: boolean;
  /** A repeatable call that was sent and not answered is also repeated at the same coordinator, which may only be busy. */
  readonly persistent?: boolean;
  /** The call changes something, so each error says whether it may have been executed. */
  readonly changes?: boolean;
  /** A coordinator counts as unreachable if it does not offer the call, or refuses the certificate for its dates. */
  readonly skipsUnsupported?: boolean;
}

/** What the attempts of one call may have done. */
interface Attempts {
  /** One has begun, and no answer has ended it. */
  isOpen: boolean;
  /** One got no clear answer. */
  inDoubt: boolean;
}

/** With these codes, a change may have been made. A follower also sends the first two if it loses the leader during a call. */
const unclearCodes: readonly ErrorCode[] = ["INTERNAL", "NODE_TIMEOUT", "NODE_FAILED"];

export interface StreamKind {
  /** The stream begins with the current state, so it can be opened again after a lost connection. */
  readonly resumable: boolean;
  /** The server never ends the stream and is never silent for long. If it is, the connection counts as lost. */
  readonly hasHeartbeats?: boolean;
}

export class Failover implements Disposable {
  readonly #endpoints: EndpointList;
  readonly #race = new ConnectionRace();
  readonly #timeoutMs: number;
  readonly #security: TlsOptions | Identity | undefined;
  readonly #onWaiting: (reasons: readonly string[]) => void;
  readonly #onCall: (() => void) | undefined;
  readonly #clients = new Map<string, Client>();
  #preferred: string | undefined;

  /** Throws if there is no endpoint, or an invalid one. */
  constructor(
    endpoints: EndpointList,
    { timeoutMs = defaultTimeoutMs, onWaiting, onCall, security }: FailoverOptions = {},
  ) {
    const first = currentEndpoints(endpoints);
    if (first.length === 0) throw new Error(`name at least one coordinator, as ${endpointForms}`);
    for (const endpoint of first) checkEndpoint(endpoint);
    this.#endpoints = endpoints;
    this.#timeoutMs = timeoutMs;
    this.#security = security;
    this.#onCall = onCall;
    this.#onWaiting = onWaiting ?? (() => undefined);
  }

  /** The coordinator that has answered last. */
  get preferred(): string | undefined {
    return this.#preferred;
  }

  async call<C extends Client, Name extends UnaryMethodName<C>>(
    Constructor: ClientConstructor<C>,
    method: Name,
    request: UnaryTypes<C[Name]>[0],
    terms: CallTerms,
  ): Promise<UnaryTypes<C[Name]>[1]> {
    const { signal } = terms;
    const attempts: Attempts = { isOpen: false, inDoubt: false };
    const attempt = (endpoint: string) =>
      unary(this.#client(Constructor, endpoint), method, request, { signal, deadlineMs: this.#timeoutMs });
    try {
      return await this.#routed(Constructor, terms, attempt, attempts);
    } catch (error) {
      const isUnclear = error instanceof CallFailed && error !== signal.reason && unclearCodes.includes(error.code);
      throw terms.changes && (attempts.isOpen || attempts.inDoubt || isUnclear) ? markInDoubt(error) : error;
    }
  }

  async *stream<C extends Client, Name extends StreamMethodName<C>>(
    Constructor: ClientConstructor<C>,
    method: Name,
    request: StreamTypes<C[Name]>[0],
    { signal, resumable, hasHeartbeats = false }: StreamKind & { readonly signal: AbortSignal },
  ): AsyncGenerator<StreamTypes<C[Name]>[1], void, undefined> {
    for (;;) {
      const terms = { signal, repeatable: true, persistent: resumable };
      const { messages, first, nextWithin } = await this.#routed(Constructor, terms, (endpoint) =>
        openStream(
          (bounded) => serverStream(this.#client(Constructor, endpoint), method, request, { signal: bounded }),
          signal,
          this.#timeoutMs,
        ),
      );
      try {
        const next = () => (hasHeartbeats ? nextWithin(silenceMaxMs) : messages.next());
        for (let message = first; !message.done; message = await next()) yield message.value;
        if (!hasHeartbeats) return;
      } catch (error) {
        signal.throwIfAborted();
        const received = fromServiceError(error);
        if (!resumable || routable(received, this.#order()) === undefined)
          throw new CallFailed(received, isUnreachable(received));
      } finally {
        await messages.return();
      }
      await sleep(resumeWaitMs, signal);
    }
  }

  [Symbol.dispose](): void {
    for (const client of this.#clients.values()) client.close();
    this.#clients.clear();
    this.#race.end();
  }

  async #routed<T>(
    Constructor: ClientConstructor<Client>,
    { signal, repeatable, persistent, skipsUnsupported }: CallTerms,
    attempt: (endpoint: string) => Promise<T>,
    attempts: Attempts = { isOpen: false, inDoubt: false },
  ): Promise<T> {
    this.#onCall?.();
    const startMs = performance.now();
    const endpoints = this.#order();
    const route = new Route(endpoints);
    const channelOf = (one: string) => this.#client(Constructor, one).getChannel();
    let told = false;
    let unconfirmed = 0;
    let cause: Cause | undefined;
    let endpoint = route.first();
    for (;;) {
      try {
        if (endpoints.length > 1)
          await this.#race.connect({ endpoint, endpoints, channelOf, timeoutMs: this.#timeoutMs, signal });
        signal.throwIfAborted();
        attempts.isOpen = true;
        const answer = await attempt(endpoint);
        this.#preferred = endpoint;
        return answer;
      } catch (error) {
        signal.throwIfAborted();
        attempts.isOpen = false;
        const received = fromServiceError(error);
        const isUnconfirmed = received.stated && received.code === "STORE_UNAVAILABLE";
        const isLost = isUnreachable(received) && !wasNeverSent(received);
        // A wrong clock explains why no leader answers, also if only one coordinator has shown it.
        if (cause !== "clock") cause = received.cause;
        attempts.inDoubt ||= isUnconfirmed || isLost;
        const { inDoubt } = attempts;
        const repeats =
          repeatable && (isUnconfirmed || (persistent === true && isLost)) && ++unconfirmed < unconfirmedMax;
        const outcome = repeats
          ? { kind: "not-leader" as const, cause: received.message }
          : routable(received, endpoints, skipsUnsupported);
        if (outcome === undefined) throw new CallFailed(received, false, inDoubt);
        if (!repeatable && isLost) throw new CallFailed(withUnknownOutcome(received), true, true);
        const next = route.after(endpoint, outcome, performance.now() - startMs);
        if (next.kind === "give-up") throw new CallFailed(withoutLeader(received, next.reasons, cause), true, inDoubt);
        const elapsedMs = performance.now() - startMs;
        if (!told && next.reasons !== undefined && elapsedMs >= tellWaitingMs) {
          told = true;
          this.#onWaiting(next.reasons);
        }
        endpoint = next.endpoint;
        await sleep(next.waitMs, signal);
      }
    }
  }

  #order(): readonly string[] {
    const preferred = this.#preferred;
    const endpoints = currentEndpoints(this.#endpoints);
    if (preferred === undefined) return endpoints;
    return [preferred, ...endpoints.filter((endpoint) => endpoint !== preferred)];
  }

  #client<C extends Client>(Constructor: ClientConstructor<C>, endpoint: string): C {
    const key = `${Constructor.serviceName} ${endpoint}`;
    const known = this.#clients.get(key);
    if (known !== undefined) return known as C;
    const client = dial(Constructor, endpoint, {}, this.#security);
    this.#clients.set(key, client);
    return client;
  }
}

interface OpenStream<T> {
  readonly messages: AsyncGenerator<T, void, undefined>;
  readonly first: IteratorResult<T, void>;
  /** Cancels the stream and throws if the next message takes longer. */
  readonly nextWithin: (ms: number) => Promise<IteratorResult<T, void>>;
}

/** Opens a stream and waits for its first message, for as long as for any call. */
async function openStream<T>(
  open: (signal: AbortSignal) => AsyncGenerator<T, void, undefined>,
  signal: AbortSignal,
  timeoutMs: number,
): Promise<OpenStream<T>> {
  const timeout = new AbortController();
  const messages = open(AbortSignal.any([signal, timeout.signal]));
  const nextWithin = async (ms: number): Promise<IteratorResult<T, void>> => {
    const timer = setTimeout(() => timeout.abort(timeoutError(ms)), ms);
    try {
      return await messages.next();
    } finally {
      clearTimeout(timer);
    }
  };
  return { messages, nextWithin, first: await nextWithin(timeoutMs) };
}

/** The outcome if another coordinator may answer the call. Undefined: this error is the answer. */
function routable(
  received: ReceivedError,
  endpoints: readonly string[],
  skipsUnsupported = false,
): TryOutcome | undefined {
  const othersMayAnswer = received.code === "UNSUPPORTED" || received.cause === "clock";
  if (isUnreachable(received) || (skipsUnsupported && othersMayAnswer))
    return { kind: "unreachable", cause: causeOf(received) };
  if (received.code !== "NOT_LEADER") return undefined;
  const leader = received.details["leader"];
  const named = leader === undefined ? undefined : parseEndpoint(leader);
  // A caller that uses only Unix sockets may be outside the cluster's network, where the leader's address may belong to
  // another host.
  const isForeign = named?.kind === "tcp" && endpoints.every((known) => parseEndpoint(known)?.kind === "unix");
  const cause = received.message;
  return { kind: "not-leader", cause, ...(named !== undefined && !isForeign && { leader: named.text }) };
}

/** Says in the message, and in the detail `outcome`, that a change may have been made. */
export function withUnknownOutcome(received: ReceivedError): ReceivedError {
  if (received.details["outcome"] === "unknown") return received;
  return {
    ...received,
    details: { ...received.details, outcome: "unknown" },
    message: `no confirmation arrived, so it is unknown whether the request was executed; check before you try again (${received.message})`,
  };
}

function withoutLeader(received: ReceivedError, reasons: readonly string[], cause: Cause | undefined): ReceivedError {
  return { ...received, ...(cause && { cause }), message: `no leading coordinator answered: ${reasons.join("; ")}` };
}
