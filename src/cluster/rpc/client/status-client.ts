/** Asks any coordinator what it sees of the control plane. */

import { connectivityState } from "@grpc/grpc-js";
import type { BrokenPath } from "../../../core/api/reach.ts";
import type { ControlStatus } from "../../../core/api/status.ts";
import { systemClock } from "../../../runtime/clock.ts";
import { StatusServiceClient } from "../../gen/baton/v1/status.ts";
import { causeOf, fromServiceError, isUnreachable, type ReceivedError, timeoutError } from "../codec/errors.ts";
import { brokenPathsFromProto } from "../codec/reach-codec.ts";
import { controlStatusFromProto } from "../codec/status-codec.ts";
import { type CallBounds, dial, unary } from "./client.ts";
import { CallFailed } from "./failover.ts";
import { hedge } from "./hedge.ts";
import type { CallOptions, LeaderCalls } from "./leader-calls.ts";

/** A coordinator waits up to three seconds for other servers. */
const deadlineMs = 6_000;
const delayMs = 300;
/** Enough to repeat one lost SYN. A host that is off must not delay the status for longer. */
const connectMs = 1_500;

/**
 * Prefers a coordinator that reaches the store. Undefined: those that answer are older than 0.3.0. Throws CallFailed if none
 * answers.
 */
export async function askStatus(endpoints: readonly string[], signal: AbortSignal): Promise<ControlStatus | undefined> {
  const failures = new Map<string, ReceivedError>();
  const attempt = (endpoint: string) => async (own: AbortSignal) => {
    const client = dial(StatusServiceClient, endpoint);
    const unconnected = new AbortController();
    using _limit = systemClock.after(connectMs, () => {
      if (client.getChannel().getConnectivityState(false) !== connectivityState.READY) unconnected.abort();
    });
    try {
      const bounds = { signal: AbortSignal.any([own, unconnected.signal]), deadlineMs };
      return controlStatusFromProto(await unary(client, "getStatus", {}, bounds));
    } catch (thrown) {
      const error = unconnected.signal.aborted ? timeoutError(connectMs, "connection") : thrown;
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

/** Asks the coordinator that has answered these calls last. */
export async function getStatus(calls: LeaderCalls, options: CallOptions | undefined): Promise<ControlStatus> {
  return controlStatusFromProto(await calls.ask(StatusServiceClient, "getStatus", {}, options));
}

/** Undefined if the coordinator does not answer, or has version 0.6.0 or older. */
export async function askBrokenPaths(endpoint: string, bounds: CallBounds): Promise<readonly BrokenPath[] | undefined> {
  const client = dial(StatusServiceClient, endpoint);
  try {
    return brokenPathsFromProto((await unary(client, "listBrokenPaths", {}, bounds)).paths);
  } catch {
    bounds.signal.throwIfAborted();
    return undefined;
  } finally {
    client.close();
  }
}
