/**
 * Refuses requests whose bytes are not a message of the expected type, with INVALID_ARGUMENT. grpc-js would report
 * INTERNAL, as if the server had failed.
 */
import { ServerInterceptingCall, type ServerInterceptor, type ServiceDefinition } from "@grpc/grpc-js";
import { toServiceError } from "../codec/errors.ts";

class Malformed {
  readonly why: string;

  constructor(error: unknown) {
    this.why = error instanceof Error ? error.message : String(error);
  }
}

/** The definition with a decoder that does not throw, but passes invalid requests on to {@link malformedRequests}. */
export function lenient(definition: ServiceDefinition): ServiceDefinition {
  const methods = Object.entries(definition).map(([name, method]) => {
    const requestDeserialize = (bytes: Buffer): unknown => {
      try {
        return method.requestDeserialize(bytes);
      } catch (error) {
        return new Malformed(error);
      }
    };
    return [name, { ...method, requestDeserialize }];
  });
  return Object.fromEntries(methods) as ServiceDefinition;
}

/** Ends the call before its handler gets an invalid request. */
export const malformedRequests: ServerInterceptor = ({ path }, call) =>
  new ServerInterceptingCall(call, {
    start: (next) =>
      next({
        onReceiveMessage: (message: unknown, pass: (message: unknown) => void) => {
          if (!(message instanceof Malformed)) return pass(message);
          const why = `the request is not a valid message of ${path}: ${message.why}`;
          const { code, details, metadata } = toServiceError({ code: "INVALID_ARGUMENT", message: why });
          call.sendStatus({ code, details, metadata });
        },
      }),
  });
