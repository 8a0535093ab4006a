/** Requests to JetStream's API about one stream. They throw the errors of the NATS client. */
import {
  DiscardPolicy,
  type JetStreamManager,
  type MsgRequest,
  type NatsConnection,
  nanos,
  RetentionPolicy,
  StorageType,
  type StreamConfig as StreamConfiguration,
} from "nats";
import type { BusMessage, ExistingStream, StreamConfig, StreamRange } from "./bus.ts";
import { apiCode, apiCodes } from "./nats-fault.ts";
import { replicasAt } from "./stream-copies.ts";

/** Timeout of an acknowledgement or of an answer of JetStream's API. */
export const requestTimeoutMs = 5_000;

export async function createStream(
  connection: NatsConnection,
  config: StreamConfig,
  existing: ExistingStream,
): Promise<void> {
  const manager = await managerOf(connection);
  const wanted = {
    name: config.name,
    subjects: [...config.subjects],
    retention: RetentionPolicy.Limits,
    storage: StorageType.File,
    discard: DiscardPolicy.Old,
    max_age: nanos(config.maxAgeMs),
    max_bytes: config.maxBytes,
    // JetStream accepts no window that is longer than the age of the oldest message.
    duplicate_window: nanos(Math.min(config.duplicateWindowMs, config.maxAgeMs)),
    num_replicas: await replicasAt(connection, config.replicas),
  };
  if ((await hasStream(manager, wanted)) || existing === "keep") return;
  if (config.keepsMaxBytes !== true) return void (await manager.streams.update(config.name, wanted));
  const { max_bytes } = (await manager.streams.info(config.name)).config;
  const same = { ...wanted, max_bytes };
  if (!(await hasStream(manager, same))) await manager.streams.update(config.name, same);
}

export async function deleteStream(connection: NatsConnection, stream: string): Promise<void> {
  if (await isStreamListed(connection, stream)) await (await managerOf(connection)).streams.delete(stream);
}

export async function isStreamListed(connection: NatsConnection, stream: string): Promise<boolean> {
  for await (const name of (await managerOf(connection)).streams.names()) if (name === stream) return true;
  return false;
}

export async function readRange(connection: NatsConnection, stream: string): Promise<StreamRange> {
  const { state, created } = await (await managerOf(connection)).streams.info(stream);
  const last = BigInt(state.last_seq);
  return { first: state.messages === 0 ? last + 1n : BigInt(state.first_seq), last, identity: String(created) };
}

/** With `next_by_subj`: the first message of that subject from the sequence on. */
export type MessageQuery = MsgRequest | { readonly seq: number; readonly next_by_subj: string };

export interface StoredMessage extends BusMessage {
  /** By the server's clock. */
  readonly storedAtMs: number;
}

export async function readMessage(
  connection: NatsConnection,
  stream: string,
  which: MessageQuery,
): Promise<StoredMessage | undefined> {
  const manager = await managerOf(connection);
  try {
    const found = await manager.streams.getMessage(stream, which);
    const { subject, data, seq, time } = found;
    return { subject, sequence: BigInt(seq), data, pending: 0, storedAtMs: time.getTime() };
  } catch (error) {
    if (apiCode(error) === apiCodes.messageNotFound) return undefined;
    throw error;
  }
}

/** Creates the stream. Returns false if there is one of this name with another configuration. */
async function hasStream(manager: JetStreamManager, wanted: Partial<StreamConfiguration>): Promise<boolean> {
  try {
    await manager.streams.add(wanted);
    return true;
  } catch (error) {
    if (apiCode(error) !== apiCodes.streamNameInUse) throw error;
    return false;
  }
}

function managerOf(connection: NatsConnection): Promise<JetStreamManager> {
  return connection.jetstreamManager({ timeout: requestTimeoutMs });
}
