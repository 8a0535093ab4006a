/** Requests to JetStream's API about one stream. They throw the errors of the NATS client. */
import {
  DiscardPolicy,
  type JetStreamManager,
  type MsgRequest,
  type NatsConnection,
  nanos,
  RetentionPolicy,
  StorageType,
  StoreCompression,
  type StreamConfig as StreamConfiguration,
  type StreamInfo,
} from "nats";
import type { BusMessage, ExistingStream, StreamConfig, StreamRange } from "./bus.ts";
import { apiCode, apiCodes } from "./nats-fault.ts";
import { compressesStreams } from "./nats-version.ts";
import { copySettings, replicasAt } from "./stream-copies.ts";

/** Timeout of an acknowledgement or of an answer of JetStream's API. */
export const requestTimeoutMs = 5_000;

/** Asks before it creates: a single server checks the room first, and would count an existing stream twice. */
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
    ...(config.description !== undefined && { description: config.description }),
    ...(config.isCompressed &&
      compressesStreams(connection.info?.version ?? "") && { compression: StoreCompression.S2 }),
    ...copySettings(connection, await replicasAt(connection, config.replicas)),
  };
  const present = (await findStream(manager, config.name)) ?? (await addStream(manager, wanted));
  if (existing === "keep") return;
  const next = config.keepsMaxBytes === true ? { ...wanted, max_bytes: present.config.max_bytes } : wanted;
  if (differs(present.config, next)) await manager.streams.update(config.name, next);
}

/** Undefined if the stream does not exist. */
export async function findStream(manager: JetStreamManager, stream: string): Promise<StreamInfo | undefined> {
  try {
    return await manager.streams.info(stream);
  } catch (error) {
    if (apiCode(error) === apiCodes.streamNotFound) return undefined;
    throw error;
  }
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

/** Returns the stream that another service has created meanwhile, if there is one. */
async function addStream(
  manager: JetStreamManager,
  wanted: Partial<StreamConfiguration> & { readonly name: string },
): Promise<StreamInfo> {
  try {
    return await manager.streams.add(wanted);
  } catch (error) {
    const other = apiCode(error) === undefined ? undefined : await findStream(manager, wanted.name);
    if (other === undefined) throw error;
    return other;
  }
}

function differs(present: StreamConfiguration, wanted: Partial<StreamConfiguration>): boolean {
  // The server leaves out an empty description.
  const fields = new Map(Object.entries(present));
  return Object.entries(wanted).some(([field, value]) => String(fields.get(field) ?? "") !== String(value));
}

export function managerOf(connection: NatsConnection): Promise<JetStreamManager> {
  return connection.jetstreamManager({ timeout: requestTimeoutMs });
}
