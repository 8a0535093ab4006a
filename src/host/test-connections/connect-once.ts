/** Opens one TCP connection, sends nothing, and reports what the server does. */
import { connect } from "node:net";
import type { TestOutcome } from "../../core/serving/test-connections.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { TestEnd } from "./ends.ts";

/** Takes at most `waitMs`, and never rejects. */
export async function connectOnce(
  end: TestEnd,
  waitMs: number,
  clock: Clock,
  signal: AbortSignal,
): Promise<TestOutcome> {
  if (signal.aborted) return "unknown";
  const { promise, resolve } = Promise.withResolvers<TestOutcome>();
  const socket = connect({ host: end.host, port: end.port })
    .on("data", () => resolve("passed"))
    .on("end", () => resolve("closed"))
    .on("error", ({ code }: NodeJS.ErrnoException) => {
      // Only a firewall or a binding to a device refuses at a listening socket. Either may treat clients differently.
      if (code === "ECONNREFUSED" && end.via === "dnat") resolve("refused");
      else resolve(code === "ECONNRESET" ? "closed" : "unknown");
    });
  const abort = (): void => resolve("unknown");
  signal.addEventListener("abort", abort);
  // If this process has paused, the socket's events must be read before the time limit counts.
  const expire = (): void => clock.defer(() => resolve(socket.connecting ? "unknown" : "passed"));
  using _limit = clock.after(waitMs, () => clock.defer(expire));
  const outcome = await promise;
  signal.removeEventListener("abort", abort);
  socket.destroy();
  return outcome;
}
