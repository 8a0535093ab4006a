/** The leader gives every stream of baton its copies. A stream may have fewer after a restore, or after a change by hand. */
import type { NatsConnection } from "nats";
import { abortable } from "../../runtime/abortable.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";
import type { NatsBus } from "./nats.ts";
import { requestTimeoutMs } from "./nats-streams.ts";
import { copiesMin, ownStream, raiseReplicas } from "./stream-copies.ts";

export interface CopyKeeperOptions {
  readonly bus: NatsBus;
  /** The setting `store.replicas`. */
  readonly replicas: number;
  readonly leads: () => boolean;
  readonly clock: Pick<Clock, "sleep">;
  readonly log: Logger;
}

const checkIntervalMs = 10_000;

/** Runs until the signal aborts. */
export async function keepStreamCopies(options: CopyKeeperOptions, signal: AbortSignal): Promise<void> {
  const { bus, leads, clock, log } = options;
  let logged = "";
  while (!signal.aborted) {
    await clock.sleep(checkIntervalMs, signal).catch(() => undefined);
    if (signal.aborted || !leads() || !bus.connected) continue;
    const raising = bus.connection(signal).then((connection) => abortable(raiseAll(connection, options), signal));
    const fault = await raising.catch(String);
    if (fault !== "" && fault !== logged && !signal.aborted)
      log.warn({ fault }, "could not check that the streams have their copies; trying again");
    logged = fault;
  }
}

/** Returns the faults, so that one stream does not keep the others from their copies. */
async function raiseAll(connection: NatsConnection, { replicas, log }: CopyKeeperOptions): Promise<string> {
  if (connection.info?.cluster === undefined) return "";
  const { streams } = await connection.jetstreamManager({ timeout: requestTimeoutMs, checkAPI: false });
  const faults: string[] = [];
  for await (const stream of streams.names()) {
    if (!ownStream.test(stream)) continue;
    const copies = copiesMin(connection, stream, replicas);
    try {
      if (await raiseReplicas(connection, stream, copies))
        log.warn({ stream, copies }, "a stream has too few copies; adding the missing ones");
    } catch (error) {
      faults.push(String(error));
    }
  }
  return faults.join("; ");
}
