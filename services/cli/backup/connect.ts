/** The connections of the commands: to NATS as a coordinator, and to coordinators as a guest. */
import { once } from "node:events";
import { connect } from "node:net";
import type { NatsConnection } from "nats";
import type { Identity, IdentityContent } from "../../../src/cluster/authority/identity.ts";
import { useIdentity } from "../../../src/cluster/authority/own-identity.ts";
import { connectBus } from "../../../src/cluster/bus/nats.ts";
import { checkHealth, type Health } from "../../../src/cluster/rpc/client/health-client.ts";
import { guestIdentity } from "../../../src/cluster/rpc/client/join-client.ts";
import { systemClock } from "../../../src/runtime/clock.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";

const connectTimeoutMs = 10_000;
const answerTimeoutMs = 5_000;

export interface NatsAccess {
  readonly servers: readonly string[];
  readonly identity: Identity | undefined;
  /** What the operator can do if no server answers. */
  readonly next: string;
}

/** Throws CommandFailed if no server accepts the connection. */
export async function withNats<T>(
  { next, ...access }: NatsAccess,
  signal: AbortSignal,
  body: (connection: NatsConnection) => Promise<T>,
): Promise<T> {
  await using bus = connectBus({ ...access, learns: true, name: "baton backup" });
  const connection = await bus.connection(systemClock.timeout(connectTimeoutMs, signal)).catch(() => {
    signal.throwIfAborted();
    const trouble = bus.trouble ?? "no connection to NATS";
    throw new CommandFailed(exitCodes.failed, trouble, next);
  });
  return await body(connection);
}

/** With `member`, only a coordinator of its cluster counts. The member's own certificate may have expired. */
export function askCoordinator(
  endpoint: string,
  member: IdentityContent | undefined,
  signal: AbortSignal,
): Promise<Health> {
  useIdentity(member && guestIdentity(member.cluster, member.authority));
  return checkHealth(endpoint, { signal, deadlineMs: answerTimeoutMs });
}

/** Whether the host's kernel runs: it accepts or refuses a connection. */
export async function hostAnswers(host: string, port: number, signal: AbortSignal): Promise<boolean> {
  const socket = connect({ host, port });
  try {
    await once(socket, "connect", { signal: systemClock.timeout(answerTimeoutMs, signal) });
    return true;
  } catch (error) {
    signal.throwIfAborted();
    return (error as NodeJS.ErrnoException).code === "ECONNREFUSED";
  } finally {
    socket.destroy();
  }
}
