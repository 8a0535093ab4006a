/**
 * Makes requests of the NATS client cheaper.
 *
 * After each answer, version 2.29 creates an error with a stack trace to cancel the request, and nobody receives it. That
 * takes a third of a request's time. With this module, the client uses the same error each time.
 */
import { ErrorCode, NatsError } from "nats";

const { errorForCode } = NatsError;
const cancelled = errorForCode(ErrorCode.Cancelled);

NatsError.errorForCode = (code, cause) =>
  code === ErrorCode.Cancelled && cause === undefined ? cancelled : errorForCode(code, cause);
