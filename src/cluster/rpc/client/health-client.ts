/** Queries the health service of a server. */
import { type connectivityState, status as grpcStatus } from "@grpc/grpc-js";
import { systemClock } from "../../../runtime/clock.ts";
import { HealthCheckResponse_ServingStatus, HealthClient } from "../../gen/grpc/health/v1/health.ts";
import { causeOf, fromServiceError, isUnreachable } from "../codec/errors.ts";
import { type CallBounds, dial, unary } from "./client.ts";
import { sessionOf } from "./connection-attempt.ts";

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

/** `ended`: the connection has ended, or could not be made. */
type CallEnd = "answered" | "late" | "ended";

/** A connection on which a member tests its path to a server. */
export class HealthChannel implements Disposable {
  readonly #client: HealthClient;

  constructor(endpoint: string) {
    this.#client = dial(HealthClient, endpoint);
  }

  get state(): connectivityState {
    return this.#client.getChannel().getConnectivityState(false);
  }

  /** A refusal is an answer too. Throws only the abort reason. */
  async ask(size: "small" | "large", bounds: CallBounds): Promise<CallEnd> {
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

  /**
   * Sends a PING of HTTP/2, which costs both ends much less than a call. Node.js answers it in the server's event loop, so a
   * process that hangs does not. Without a connection, it makes a small call.
   */
  async ping(bounds: CallBounds): Promise<CallEnd> {
    const { signal, deadlineMs } = bounds;
    signal.throwIfAborted();
    const session = sessionOf(this.#client);
    if (session === undefined) return await this.ask("small", bounds);
    const { promise, resolve } = Promise.withResolvers<CallEnd>();
    session.ping((error) => resolve(error === null ? "answered" : "ended"));
    const giveUp = (): void => resolve("late");
    using _timer = systemClock.after(deadlineMs, giveUp);
    signal.addEventListener("abort", giveUp, { once: true });
    const end = await promise;
    signal.removeEventListener("abort", giveUp);
    signal.throwIfAborted();
    return end;
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }
}
