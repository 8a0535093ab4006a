/**
 * Adapts plain async functions to gRPC handlers. A refusal is a returned value. Any other exception is a bug: the
 * caller gets INTERNAL, and the log gets the complete error.
 */

import type { EventEmitter } from "node:events";
import type {
  handleServerStreamingCall,
  handleUnaryCall,
  Metadata,
  ServerUnaryCall,
  ServerWritableStream,
  ServiceError,
} from "@grpc/grpc-js";
import type { DetailedError } from "../../../core/api/error.ts";
import { logCommand } from "../../../core/api/log-command.ts";
import type { Result } from "../../../core/api/result.ts";
import { roleOf, type Subject } from "../../authority/role.ts";
import { causeOf, fromServiceError, isServiceError, toServiceError } from "../codec/errors.ts";
import { decode } from "../codec/fields.ts";

export interface CallContext {
  /** Aborts when the caller cancels the call or its deadline passes. */
  readonly signal: AbortSignal;
  /** Milliseconds since the Unix epoch; Infinity if there is no deadline. */
  readonly deadlineMs: number;
  /** Whom the caller's certificate names. Undefined: the caller has none. */
  readonly caller: Subject | undefined;
  /** The address and port from which the call comes. */
  readonly peer: () => string;
}

/** Metadata with which access.ts tells handlers who calls. It removes what a client has sent under this name. */
export const callerKey = "baton-caller";

/** A refusal that is thrown, as by the generator of a stream. */
export class Refusal extends Error {
  readonly refusal: DetailedError;

  constructor(refusal: DetailedError) {
    super(refusal.message);
    this.refusal = refusal;
  }
}

export type OnBug = (error: unknown) => void;

export function unaryHandler<Request, Response>(
  answer: (request: Request, context: CallContext) => Promise<Result<Response>>,
  onBug: OnBug,
): handleUnaryCall<Request, Response> {
  return (call, callback) => {
    answer(call.request, contextOf(call)).then(
      (reply) => (reply.ok ? callback(null, reply.value) : callback(toServiceError(reply.error))),
      (error: unknown) => callback(translate(error, onBug)),
    );
  };
}

/**
 * Builds a handler that reads a request, answers it and writes the response. An invalid request is refused with
 * INVALID_ARGUMENT.
 */
export function handlers(onBug: OnBug) {
  return <Request, Asked, Value, Response>(
    read: (request: Request, caller: Subject | undefined) => Asked,
    answer: (asked: Asked, signal: AbortSignal) => Promise<Result<Value>>,
    write: (value: Value) => Response,
  ) =>
    unaryHandler(async (request: Request, { signal, caller }): Promise<Result<Response>> => {
      const asked: Result<Asked, string> = decode(() => read(request, caller));
      if (!asked.ok) return { ok: false, error: { code: "INVALID_ARGUMENT", message: asked.error } };
      const reply = await answer(asked.value, signal);
      return reply.ok ? { ok: true, value: write(reply.value) } : reply;
    }, onBug);
}

export function streamHandler<Request, Response>(
  answer: (request: Request, context: CallContext) => AsyncIterable<Response>,
  onBug: OnBug,
): handleServerStreamingCall<Request, Response> {
  return (call) => {
    const context = contextOf(call);
    pump(call, answer(call.request, context), context.signal).then(
      () => call.end(),
      (error: unknown) => (context.signal.aborted ? call.end() : call.emit("error", translate(error, onBug))),
    );
  };
}

/** Takes the next message only when the stream has room, so that a slow reader does not make memory grow. */
async function pump<T>(
  call: ServerWritableStream<unknown, T>,
  messages: AsyncIterable<T>,
  signal: AbortSignal,
): Promise<void> {
  for await (const message of messages) {
    if (signal.aborted) return;
    if (call.write(message)) continue;
    const { promise, resolve } = Promise.withResolvers<void>();
    const aborted = (): void => resolve();
    call.once("drain", resolve);
    signal.addEventListener("abort", aborted, { once: true });
    await promise;
    signal.removeEventListener("abort", aborted);
  }
}

function contextOf(call: Omit<ServerUnaryCall<unknown, unknown>, keyof EventEmitter> & EventEmitter): CallContext {
  const controller = new AbortController();
  call.once("cancelled", () => controller.abort());
  if (call.cancelled) controller.abort();
  return {
    signal: controller.signal,
    deadlineMs: Number(call.getDeadline()),
    caller: callerOf(call.metadata),
    peer: () => call.getPeer(),
  };
}

function callerOf(metadata: Metadata): Subject | undefined {
  const [text = ""] = metadata.get(callerKey);
  const [word = "", name = ""] = String(text).split(" ");
  const role = roleOf(word);
  return role === undefined ? undefined : { role, name };
}

/**
 * Errors of calls that this server made to other servers for the caller are passed on, without what the gRPC library adds
 * to them.
 */
function translate(error: unknown, onBug: OnBug): ServiceError {
  if (error instanceof Refusal) return toServiceError(error.refusal);
  if (isServiceError(error)) {
    const received = fromServiceError(error);
    return toServiceError({ ...received, message: causeOf(received) });
  }
  onBug(error);
  return toServiceError({
    code: "INTERNAL",
    message: `the server failed; its log contains the cause:  ${logCommand()}`,
  });
}
