/** The kinds of calls that a client makes to the leader, and what their errors say about the outcome of a change. */

import { type Client, status } from "@grpc/grpc-js";
import type { ErrorCode } from "../../../core/api/error.ts";
import { optionsToConfirm, type RemapPolicy } from "../../../core/api/policy.ts";
import type { Result } from "../../../core/api/result.ts";
import { systemClock } from "../../../runtime/clock.ts";
import { fromServiceError, toServiceError } from "../codec/errors.ts";
import { decode } from "../codec/fields.ts";
import { fields, type Reader, type Readers, signal, timeLimit } from "../options/values.ts";
import type { ClientConstructor, StreamMethodName, StreamTypes, UnaryMethodName, UnaryTypes } from "./client.ts";
import { CallFailed, type Failover, type StreamKind, withUnknownOutcome } from "./failover.ts";
import { markInDoubt } from "./in-doubt.ts";
import { withJsonForm } from "./json-form.ts";

export interface CallOptions {
  /** Aborts this call or watch. The method then throws the signal's reason. `isInDoubt` says whether it may have changed something. */
  readonly signal?: AbortSignal;
  /**
   * Time limit for the whole call, redirects and retries included. The method then throws a `TimeoutError`, with `inDoubt` if it
   * may have changed something. Default: none, but a client gives up when no coordinator can be reached, and after 45 s
   * without a leader.
   */
  readonly timeoutMs?: number;
}

export interface ListOptions extends CallOptions {
  /** Called with the reason if a tracker answers from a table that may be out of date. */
  readonly onBehind?: (reason: string) => void;
}

export class LeaderCalls implements Disposable {
  readonly #failover: Failover;
  readonly #signal: AbortSignal;

  /** Owns `failover`. `signal` aborts all calls. */
  constructor(failover: Failover, signal: AbortSignal) {
    this.#failover = failover;
    this.#signal = signal;
  }

  [Symbol.dispose](): void {
    this.#failover[Symbol.dispose]();
  }

  stream<C extends Client, Name extends StreamMethodName<C>>(
    Constructor: ClientConstructor<C>,
    method: Name,
    request: StreamTypes<C[Name]>[0],
    options: CallOptions & StreamKind,
  ): AsyncGenerator<StreamTypes<C[Name]>[1], void, undefined> {
    return this.#failover.stream(Constructor, method, request, { ...options, signal: this.bounded(options) });
  }

  /** The signal that ends a call with these options. */
  bounded(options?: CallOptions): AbortSignal {
    const { signal, timeoutMs } = commonOptions(options);
    if (signal === undefined && timeoutMs === undefined) return this.#signal;
    const timeout = timeoutMs === undefined ? [] : [systemClock.timeout(timeoutMs)];
    return AbortSignal.any([this.#signal, ...(signal === undefined ? [] : [signal]), ...timeout]);
  }

  /** For calls that can safely be repeated. */
  ask<C extends Client, Name extends UnaryMethodName<C>>(
    Constructor: ClientConstructor<C>,
    method: Name,
    request: UnaryTypes<C[Name]>[0],
    options: CallOptions | undefined,
  ): Promise<UnaryTypes<C[Name]>[1]> {
    return this.#failover.call(Constructor, method, request, { signal: this.bounded(options), repeatable: true });
  }

  /** For changes that are repeated until a leader confirms or refuses them. If none does, the error says that the outcome is unknown. */
  async change<C extends Client, Name extends UnaryMethodName<C>>(
    Constructor: ClientConstructor<C>,
    method: Name,
    request: UnaryTypes<C[Name]>[0],
    options: CallOptions | undefined,
  ): Promise<UnaryTypes<C[Name]>[1]> {
    const terms = { signal: this.bounded(options), repeatable: true, persistent: true, changes: true };
    return await this.#failover.call(Constructor, method, request, terms).catch(throwFailedChange);
  }

  /**
   * For changes that are not repeated after a lost connection: if the first call succeeded, the second would be refused.
   */
  once<C extends Client, Name extends UnaryMethodName<C>>(
    Constructor: ClientConstructor<C>,
    method: Name,
    request: UnaryTypes<C[Name]>[0],
    options: CallOptions | undefined,
  ): Promise<UnaryTypes<C[Name]>[1]> {
    const terms = { signal: this.bounded(options), repeatable: false, changes: true };
    return this.#failover.call(Constructor, method, request, terms);
  }
}

/** Throws the error of a change. It says that the outcome is unknown if the change was neither confirmed nor refused. */
export function throwFailedChange(error: unknown): never {
  if (error instanceof CallFailed && error.inDoubt && (error.unreachable || error.code === "STORE_UNAVAILABLE"))
    throwInDoubt(error);
  throw error;
}

/** Throws the error of a call that leaves the outcome of a change unknown. */
export function throwInDoubt(error: unknown): never {
  throw error instanceof CallFailed
    ? new CallFailed(withUnknownOutcome(error.received), error.unreachable, true)
    : markInDoubt(error);
}

/** Whether the call was refused with this code after an attempt that may have been executed. */
export function isRefusedRepeat(error: unknown, code: ErrorCode): boolean {
  return error instanceof CallFailed && error.inDoubt && error.code === code;
}

/** `gone`: the code with which the repetition of a successful removal is refused. */
export async function removed(removal: Promise<unknown>, gone: ErrorCode): Promise<void> {
  try {
    await removal;
  } catch (error) {
    if (!isRefusedRepeat(error, gone)) throw error;
  }
}

/** Whether the coordinator's version lacks the call. */
export function isUnknownCall(error: unknown): boolean {
  return error instanceof CallFailed && error.code === "UNSUPPORTED" && !error.received.stated;
}

/**
 * Returns the answer for the caller. An invalid one is a bug of the coordinator, or comes from another version. The call was
 * executed all the same.
 */
export function valid<T>(decoded: Result<T, string>): T {
  if (decoded.ok) return withJsonForm(decoded.value);
  throw markInDoubt(
    new Error(`the coordinator's answer is not valid: ${decoded.error}; check that both sides run the same version`),
  );
}

/** A refusal that the client has found by itself. */
export function refused(code: ErrorCode, message: string): CallFailed {
  return new CallFailed(fromServiceError(toServiceError({ code, message })));
}

/** Returns what `write` makes of a caller's arguments. An invalid one is refused as a coordinator would refuse it. */
export function checked<T>(write: () => T): T {
  const written = decode(write);
  if (written.ok) return written.value;
  throw refused("INVALID_ARGUMENT", written.error);
}

/** Returns what a caller's argument means, or refuses it before anything is sent. `name` is for an argument that is no object. */
export function readArgument<T>(read: Reader<T>, value: unknown, name = ""): T {
  return checked(() => read(name, value));
}

/**
 * Makes the reader of a method's last argument, which has the options of every call and those of `own`. It ignores an argument
 * that is no object, such as the index that `Array.map` passes.
 */
export function callOptions<Own>(own: Readers<Own>): (value: unknown) => Own & CallOptions {
  const read = fields({ ...own, signal, timeoutMs: timeLimit } as Readers<Own & CallOptions>);
  return (value) => readArgument(read, typeof value === "object" ? value : undefined);
}

const commonOptions = callOptions({});

/** `understood`: the policy in the coordinator's answer. */
export function expectKnownOptions(requested: Partial<RemapPolicy> | undefined, understood: RemapPolicy): void {
  const lacking = optionsToConfirm(requested ?? {}).filter((name) => understood[name] === undefined);
  if (lacking.length > 0) throw lackOfOption(lacking.join(" or "));
}

export function lackOfOption(name: string): CallFailed {
  const message = `the leading coordinator's version does not support the option ${name}: upgrade it`;
  return new CallFailed({ code: "UNSUPPORTED", message, grpcCode: status.UNIMPLEMENTED, details: {}, stated: false });
}
