/**
 * Lets a subscriber start while nats-server reloads its users, as it does after each `baton join` and `baton users add`.
 * For a moment the server then refuses valid keys, leaves handshakes unanswered, and has no JetStream.
 */
import { ErrorCode, NatsError } from "nats";
import { sleep } from "../../runtime/retry.ts";

const codes: readonly string[] = [ErrorCode.AuthorizationViolation, ErrorCode.Timeout, ErrorCode.NoResponders];
/** Counts from the first failure. A revoked person waits so long for the error. */
const reloadMaxMs = 3_000;
const retryMs = 250;

export function mayBeReload(error: unknown): boolean {
  return error instanceof NatsError && codes.includes(error.code);
}

export async function despiteReload<T>(
  attempt: () => Promise<T>,
  signal: AbortSignal = new AbortController().signal,
): Promise<T> {
  for (let endMs: number | undefined; ; await sleep(retryMs, signal)) {
    try {
      return await attempt();
    } catch (error) {
      endMs ??= performance.now() + reloadMaxMs;
      if (!mayBeReload(error) || performance.now() >= endMs) throw error;
    }
  }
}
