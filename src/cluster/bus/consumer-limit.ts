/**
 * Lets baton's streams have as many consumers as a cluster needs: one for each copy of a shard, and one of the store for each
 * node. nats-server 2.15 allows 1,000 unless the stream or its account names a limit.
 *
 * The limit is set after a stream's creation. Older servers need none and refuse to change it, and no server creates a stream
 * whose limit is above that of its account.
 */
import { type JetStreamManager, type NatsConnection, NatsError } from "nats";
import { abortable } from "../../runtime/abortable.ts";
import type { Logger } from "../../runtime/log.ts";
import { isAbort, sleep } from "../../runtime/retry.ts";
import { limitsConsumers } from "./nats-version.ts";
import { ownStream } from "./stream-copies.ts";

/** The server takes -1 for "not set". */
const consumersMax = 1_000_000;
const requestTimeoutMs = 5_000;
const checkIntervalMs = 10_000;

/** Keeps a limit that an operator has set. Returns why the server has not taken the limit. */
export async function raiseConsumerLimit(connection: NatsConnection, stream: string): Promise<string | undefined> {
  return await asked(connection, async (manager) => await raise(manager, stream));
}

interface Connected {
  readonly connected: boolean;
  connection(signal: AbortSignal): Promise<NatsConnection>;
}

/** For streams that an older nats-server has created, or that a backup has brought. Runs until the signal aborts. */
export async function keepConsumerLimits(bus: Connected, log: Logger, signal: AbortSignal): Promise<void> {
  const raiseAll = async (manager: JetStreamManager): Promise<void> => {
    for await (const stream of manager.streams.names()) if (ownStream.test(stream)) await raise(manager, stream);
  };
  try {
    for (let logged: string | undefined; ; await sleep(checkIntervalMs, signal)) {
      if (!bus.connected) continue;
      const fault = await abortable(asked(await bus.connection(signal), raiseAll), signal);
      if (fault !== undefined && fault !== logged)
        log.warn({ fault }, "could not check that the streams allow more than 1,000 consumers; trying again");
      logged = fault;
    }
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  }
}

async function asked(
  connection: NatsConnection,
  work: (manager: JetStreamManager) => Promise<void>,
): Promise<string | undefined> {
  if (!limitsConsumers(connection.info?.version ?? "")) return undefined;
  try {
    await work(await connection.jetstreamManager({ timeout: requestTimeoutMs, checkAPI: false }));
    return undefined;
  } catch (error) {
    if (!(error instanceof NatsError)) throw error;
    return error.message;
  }
}

async function raise(manager: JetStreamManager, stream: string): Promise<void> {
  if ((await manager.streams.info(stream)).config.max_consumers > 0) return;
  if ((await manager.getAccountInfo()).limits.max_consumers > 0) return;
  // The client's type leaves out the settings that older servers can't change.
  const change: object = { max_consumers: consumersMax };
  await manager.streams.update(stream, change);
}
