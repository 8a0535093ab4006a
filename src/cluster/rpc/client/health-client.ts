/** Queries the health service of a server. */
import { type connectivityState, status as grpcStatus } from "@grpc/grpc-js";
import { HealthCheckResponse_ServingStatus, HealthClient } from "../../gen/grpc/health/v1/health.ts";
import { causeOf, fromServiceError, isUnreachable } from "../codec/errors.ts";
import { type CallBounds, dial, unary } from "./client.ts";

export type Health =
  | { readonly ok: true; readonly serving: boolean }
  /** The server did not answer. */
  | { readonly ok: false; readonly message: string };

export async function checkHealth(endpoint: string, bounds: CallBounds): Promise<Health> {
  const client = dial(HealthClient, endpoint);
  try {
    const { status } = await unary(client, "check", { service: "" }, bounds);
    return { ok: true, serving: status === HealthCheckResponse_ServingStatus.SERVING };
  } catch (error) {
    bounds.signal.throwIfAborted();
    return { ok: false, message: causeOf(fromServiceError(error)) };
  } finally {
    client.close();
  }
}

/**
 * The name of a service that no server has. Servers of all versions repeat it in their refusal, so it fills packets in both
 * directions. HTTP/2 can't compress it: it is too long for the table of headers, and the code of "X" has eight bits.
 */
const padding = "X".repeat(4_000);

/** A connection on which a member tests its path to a server. */
export class HealthChannel implements Disposable {
  readonly #client: HealthClient;

  constructor(endpoint: string) {
    this.#client = dial(HealthClient, endpoint);
  }

  get state(): connectivityState {
    return this.#client.getChannel().getConnectivityState(false);
  }

  /** A refusal is an answer too. `ended`: the connection has ended, or could not be made. Throws only the abort reason. */
  async ask(size: "small" | "large", bounds: CallBounds): Promise<"answered" | "late" | "ended"> {
    try {
      await unary(this.#client, "check", { service: size === "large" ? padding : "" }, bounds);
      return "answered";
    } catch (thrown) {
      bounds.signal.throwIfAborted();
      const error = fromServiceError(thrown);
      if (!isUnreachable(error)) return "answered";
      return error.grpcCode === grpcStatus.DEADLINE_EXCEEDED ? "late" : "ended";
    }
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }
}
