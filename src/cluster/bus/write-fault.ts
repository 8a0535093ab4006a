/**
 * Asks a NATS server whether a failed write has stopped it. After one such write, version 2.15 stores nothing more in that
 * stream, and older versions hang or turn JetStream off. The publisher gets no answer, and only a restart helps.
 */
import { ErrorCode, type JetStreamManager, type NatsConnection, NatsError } from "nats";
import { diskFaultIn } from "../../runtime/disk-fault.ts";
import { BusError } from "./bus.ts";
import { healthErrorAt, ownStream, stalledStreamAt } from "./stream-copies.ts";

/**
 * A busy server must not count as one that hangs. But the cluster must recover within a minute: that includes two unanswered
 * requests, 10 s until a hung server is killed, and 10 s until a coordinator leads.
 */
const requestTimeoutMs = 9_000;
const unusedSequence = Number.MAX_SAFE_INTEGER;
const silent = "JetStream does not answer";

/**
 * For a server that stands alone, and a client that may change streams. Undefined in a cluster, where the request would be
 * stored itself. Rejects if the server can't be asked.
 */
export async function writeFaultOfSingle(connection: NatsConnection): Promise<string | undefined> {
  if (connection.info === undefined || connection.info.cluster !== undefined) return undefined;
  try {
    const manager = await connection.jetstreamManager({ timeout: requestTimeoutMs, checkAPI: false });
    const names: string[] = [];
    for await (const name of manager.streams.names()) if (ownStream.test(name)) names.push(name);
    // Requests that leave together wake the server once.
    const faults = await Promise.all(names.map((name) => faultOfStream(manager, name)));
    return faults.find((fault) => fault !== undefined);
  } catch (error) {
    const isUnanswered =
      error instanceof NatsError && (error.code === ErrorCode.Timeout || error.code === ErrorCode.NoResponders);
    if (!isUnanswered) throw error;
    // Rejects if the whole server is silent.
    await connection.rtt();
    return silent;
  }
}

/** Deleting a message that does not exist changes nothing, and the answer has the stream's write error. */
async function faultOfStream({ streams }: JetStreamManager, name: string): Promise<string | undefined> {
  try {
    await streams.deleteMessage(name, unusedSequence, false);
    return undefined;
  } catch (error) {
    if (!(error instanceof NatsError) || !error.isJetStreamError()) throw error;
    return diskFaultIn(error.message);
  }
}

/** For a server in a cluster. `connection`: of the system account. Rejects if the server can't be asked. */
export async function writeFaultOfPeer(connection: NatsConnection): Promise<string | undefined> {
  try {
    return await reportedFault(connection);
  } catch (error) {
    const cause = error instanceof BusError ? error.cause : undefined;
    if (!(cause instanceof NatsError) || cause.code !== ErrorCode.Timeout) throw error;
    // Rejects if the whole server is silent.
    await connection.rtt();
    return silent;
  }
}

/** The server answers both requests by itself, so the loss of its peers does not delay them. */
async function reportedFault(connection: NatsConnection): Promise<string | undefined> {
  const error = await healthErrorAt(connection, requestTimeoutMs);
  const fault = diskFaultIn(error) ?? /write error|JetStream not enabled/i.exec(error)?.[0];
  if (fault !== undefined) return fault;
  const stalled = await stalledStreamAt(connection, requestTimeoutMs);
  return stalled && `${stalled} hangs while it gets more copies`;
}
