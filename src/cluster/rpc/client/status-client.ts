/** Asks any coordinator what it sees of the control plane. */
import type { ControlStatus } from "../../../core/api/status.ts";
import { StatusServiceClient } from "../../gen/baton/v1/status.ts";
import { causeOf, fromServiceError, isUnreachable, type ReceivedError } from "../codec/errors.ts";
import { controlStatusFromProto } from "../codec/status-codec.ts";
import { dial, unary } from "./client.ts";
import { CallFailed } from "./failover.ts";
import { hedge } from "./hedge.ts";

/** A coordinator waits up to three seconds for other servers. */
const deadlineMs = 6_000;
const delayMs = 300;

/**
 * Prefers a coordinator that reaches the store. Undefined: those that answer are older than 0.3.0. Throws CallFailed if none
 * answers.
 */
export async function askStatus(endpoints: readonly string[], signal: AbortSignal): Promise<ControlStatus | undefined> {
  const failures = new Map<string, ReceivedError>();
  const attempt = (endpoint: string) => async (own: AbortSignal) => {
    const client = dial(StatusServiceClient, endpoint);
    try {
      return controlStatusFromProto(await unary(client, "getStatus", {}, { signal: own, deadlineMs }));
    } catch (error) {
      failures.set(endpoint, fromServiceError(error));
      throw error;
    } finally {
      client.close();
    }
  };
  try {
    return await hedge(endpoints.map(attempt), { signal, delayMs, isGood: ({ storeTrouble }) => storeTrouble === "" });
  } catch (error) {
    signal.throwIfAborted();
    const errors = [...failures.values()];
    if (errors.some(({ code }) => code === "UNSUPPORTED")) return undefined;
    const refusal = errors.find((received) => !isUnreachable(received));
    if (refusal !== undefined) throw new CallFailed(refusal);
    const causes = [...failures].map(([endpoint, received]) => `${endpoint}: ${causeOf(received)}`);
    throw new CallFailed(
      { ...fromServiceError(error), message: `no coordinator answered: ${causes.join("; ")}` },
      true,
    );
  }
}
