/**
 * Converts errors at the boundary of a gRPC call. A {@link BatonError} becomes a gRPC status with google.rpc.ErrorInfo
 * in the trailer `grpc-status-details-bin`, and vice versa. No other part of an error is sent.
 */

import { Metadata, type ServiceError, status } from "@grpc/grpc-js";
import type { Cause } from "../../../core/api/cause.ts";
import {
  type BatonError,
  type DetailedError,
  type ErrorCode,
  type ErrorDetails,
  errorCodes,
} from "../../../core/api/error.ts";
import { receivedCause } from "../../../core/api/released-phrases.ts";
import { isDateCode } from "../../authority/validity.ts";
import { ErrorInfo, Status } from "../../gen/google/rpc/status.ts";
import { errorMessageCharactersMax } from "../limits.ts";

const domain = "baton";
const detailsTrailer = "grpc-status-details-bin";
const errorInfoType = "type.googleapis.com/google.rpc.ErrorInfo";

export interface ReceivedError extends BatonError {
  /** gRPC status code. */
  readonly grpcCode: number;
  readonly details: ErrorDetails;
  /** The server sent baton's error code. False: the code was derived from the gRPC status. */
  readonly stated: boolean;
  /** It may be absent if the server has not answered, or is of version 0.5.0 or earlier. */
  readonly cause?: Cause;
  /** This process has ended its own wait for a connection. */
  readonly unconnected?: true;
}

/** The gRPC status for each error code. */
const statusOf: Record<ErrorCode, status> = {
  INVALID_ARGUMENT: status.INVALID_ARGUMENT,
  UNKNOWN_ADDRESS: status.NOT_FOUND,
  UNKNOWN_INSTANCE: status.NOT_FOUND,
  UNKNOWN_GATEWAY: status.NOT_FOUND,
  UNKNOWN_REMAP: status.NOT_FOUND,
  UNKNOWN_PRIVATE: status.NOT_FOUND,
  ADDRESS_EXISTS: status.ALREADY_EXISTS,
  ADDRESS_BUSY: status.FAILED_PRECONDITION,
  PRIVATE_IN_USE: status.FAILED_PRECONDITION,
  NO_FREE_PRIVATE: status.FAILED_PRECONDITION,
  SOURCE_IS_TARGET: status.FAILED_PRECONDITION,
  INSTANCE_DOWN: status.FAILED_PRECONDITION,
  GATEWAY_DOWN: status.FAILED_PRECONDITION,
  REMAP_IN_PROGRESS: status.FAILED_PRECONDITION,
  MTU_TOO_SMALL: status.FAILED_PRECONDITION,
  CHANNEL_UNPROVEN: status.FAILED_PRECONDITION,
  CHANNEL_UNAVAILABLE: status.FAILED_PRECONDITION,
  WRONG_PHASE: status.FAILED_PRECONDITION,
  NODE_HELD_BACK: status.FAILED_PRECONDITION,
  NO_OFFLINE_HOOK: status.FAILED_PRECONDITION,
  ABORTED_BY_OPERATOR: status.FAILED_PRECONDITION,
  UNKNOWN_MEMBER: status.NOT_FOUND,
  NOTHING_TO_MOVE: status.FAILED_PRECONDITION,
  SHARD_BEHIND: status.FAILED_PRECONDITION,
  LIMIT_EXCEEDED: status.RESOURCE_EXHAUSTED,
  UNSUPPORTED: status.UNIMPLEMENTED,
  NODE_TIMEOUT: status.DEADLINE_EXCEEDED,
  NODE_FAILED: status.ABORTED,
  TRACKER_BEHIND: status.DEADLINE_EXCEEDED,
  NOT_LEADER: status.UNAVAILABLE,
  SHARD_MOVED: status.UNAVAILABLE,
  LAYOUT_CHANGED: status.UNAVAILABLE,
  STORE_UNAVAILABLE: status.UNAVAILABLE,
  UNREACHABLE: status.UNAVAILABLE,
  ACCESS_DENIED: status.PERMISSION_DENIED,
  INTERNAL: status.INTERNAL,
};

/** The gRPC error that a handler ends its call with. */
export function toServiceError(error: DetailedError): ServiceError {
  const code = statusOf[error.code];
  const message = error.message.slice(0, errorMessageCharactersMax);
  const info = ErrorInfo.encode({
    reason: error.code,
    domain,
    metadata: { ...error.details, cause: error.cause ?? "other" },
  }).finish();
  const encoded = Status.encode({
    code,
    message,
    details: [{ typeUrl: errorInfoType, value: Buffer.from(info) }],
  }).finish();
  const metadata = new Metadata();
  metadata.set(detailsTrailer, Buffer.from(encoded));
  return Object.assign(new Error(message), { code, details: message, metadata });
}

/**
 * Reads the error of a failed call. An error without baton's details keeps its gRPC code and gets the closest error
 * code.
 */
export function fromServiceError(error: unknown): ReceivedError {
  if (!isServiceError(error))
    return { code: "INTERNAL", message: messageOf(error), grpcCode: status.UNKNOWN, details: {}, stated: false };
  const info = readErrorInfo(error.metadata);
  const message = error.details || error.message;
  const { cause: sent, ...details } = info?.details ?? {};
  const cause = info === undefined ? handshakeCause(message) : receivedCause("refusal", message, sent);
  return {
    code: info?.code ?? (wasNotEncoded(message) ? "INVALID_ARGUMENT" : nearestCode(error.code)),
    message,
    grpcCode: error.code,
    details,
    stated: info !== undefined,
    ...(cause && { cause }),
    ...(error instanceof ConnectionTimeout && { unconnected: true }),
  };
}

/** A value of the request does not fit its field. grpc-js reports this only in its message. */
function wasNotEncoded(message: string): boolean {
  return message.startsWith("Request message serialization failure");
}

/** grpc-js passes on only the text of a failed handshake. That text contains OpenSSL's code. */
function handshakeCause(message: string): Cause | undefined {
  return isDateCode(message) ? "clock" : undefined;
}

/** CANCELLED is included because a server that shuts down cancels its calls. */
const lossCodes: ReadonlySet<number> = new Set([status.UNAVAILABLE, status.DEADLINE_EXCEEDED, status.CANCELLED]);

/**
 * No answer arrived: there was no connection, it was lost, or the deadline passed. The server may have executed the
 * call.
 */
export function isUnreachable(error: ReceivedError): boolean {
  return !error.stated && lossCodes.has(error.grpcCode);
}

/** There was no connection, so the server never received the call. grpc-js reports this only in its message. */
export function wasNeverSent(error: ReceivedError): boolean {
  return isUnreachable(error) && (error.unconnected === true || error.message.startsWith("No connection established"));
}

/** The message without the text that grpc-js adds around it. */
export function causeOf(error: ReceivedError): string {
  const name = /Name resolution failed for target (?:dns:)?(?:\/*)(.+?):\d+/.exec(error.message)?.[1];
  if (name !== undefined) return `the host name ${name} can't be resolved`;
  const seconds = /^Deadline exceeded after ([\d.]+)s/.exec(error.message)?.[1];
  if (seconds !== undefined) return `no answer within ${Number(Number(seconds).toPrecision(2))} s`;
  return /Last error: (?:Error: )?(.+?)\.? Resolution note:/.exec(error.message)?.[1] ?? error.message;
}

class ConnectionTimeout extends Error {}

/** An error like that of grpc-js for an expired deadline, for waits that grpc-js does not limit itself. */
export function timeoutError(waitedMs: number, awaited: "answer" | "connection" = "answer"): ServiceError {
  const message = `no ${awaited} within ${waitedMs} ms`;
  return Object.assign(awaited === "connection" ? new ConnectionTimeout(message) : new Error(message), {
    code: status.DEADLINE_EXCEEDED,
    details: message,
    metadata: new Metadata(),
  });
}

export function isServiceError(error: unknown): error is ServiceError {
  return error instanceof Error && "code" in error && typeof error.code === "number" && "metadata" in error;
}

function readErrorInfo(metadata: Metadata): { code: ErrorCode; details: ErrorDetails } | undefined {
  const [encoded] = metadata.get(detailsTrailer);
  if (!(encoded instanceof Buffer)) return undefined;
  try {
    for (const detail of Status.decode(encoded).details) {
      if (detail.typeUrl !== errorInfoType) continue;
      const info = ErrorInfo.decode(detail.value);
      const code = errorCodes.find((known) => known === info.reason);
      if (info.domain === domain && code !== undefined) return { code, details: info.metadata };
    }
  } catch {
    return undefined;
  }
  return undefined;
}

function nearestCode(code: status): ErrorCode {
  switch (code) {
    case status.INVALID_ARGUMENT:
    case status.OUT_OF_RANGE:
      return "INVALID_ARGUMENT";
    case status.UNIMPLEMENTED:
      return "UNSUPPORTED";
    case status.RESOURCE_EXHAUSTED:
      return "LIMIT_EXCEEDED";
    case status.PERMISSION_DENIED:
    case status.UNAUTHENTICATED:
      return "ACCESS_DENIED";
    case status.UNAVAILABLE:
      return "STORE_UNAVAILABLE";
    case status.DEADLINE_EXCEEDED:
      return "NODE_TIMEOUT";
    default:
      return "INTERNAL";
  }
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
