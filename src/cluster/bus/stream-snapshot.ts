/**
 * JetStream's own snapshot of a stream, in a file. A restored stream has the same messages, sequence numbers and durable
 * consumers, also in another account or on a newer server. Only coordinators have the permissions for it.
 *
 * Chunks are read and written synchronously. On a busy host, a further turn of the event loop for each would add minutes.
 */
import { open } from "node:fs/promises";
import { createInbox, type NatsConnection } from "nats";
import { z } from "zod";
import { abortable } from "../../runtime/abortable.ts";
import { sleep } from "../../runtime/retry.ts";
import { BusError } from "./bus.ts";
import { isUnanswered, translated } from "./nats-fault.ts";
import { copySettings } from "./stream-copies.ts";

/** What a restore needs besides the file. The server defines the other fields. */
export const savedStreamSchema = z.object({
  config: z.looseObject({ name: z.string() }),
  state: z.looseObject({ messages: z.number(), last_seq: z.number() }),
});

export type SavedStream = z.infer<typeof savedStreamSchema>;

export interface RestoreOptions {
  readonly saved: SavedStream;
  readonly file: string;
  readonly replicas: number;
}

const savedChunkBytes = 131_072;
/** Larger, because each waits for its answer. */
const restoredChunkBytes = 524_288;
const answerTimeoutMs = 10_000;
const resendMs = 50;
/** An old server unpacks the whole snapshot before it answers the last chunk. */
const unpackTimeoutMs = 120_000;
/** The last message of a complete snapshot has this status, or none. */
const noContent = 204;
const secretMode = 0o600;

const failureSchema = z.object({ error: z.object({ description: z.string() }) });
const restoreSchema = z.object({ deliver_subject: z.string() });

/** The streams of the connection's account; a bucket is the stream `KV_NAME`. Throws BusError. */
export async function streamNames(connection: NatsConnection, signal: AbortSignal): Promise<readonly string[]> {
  const list = async (): Promise<string[]> => {
    const { streams } = await connection.jetstreamManager({ timeout: answerTimeoutMs, checkAPI: false });
    const names: string[] = [];
    for await (const name of streams.names()) names.push(name);
    return names.toSorted();
  };
  return await translated("list the streams", abortable(list(), signal));
}

/** The file is on the disk when this resolves. Throws BusError. */
export async function saveStream(
  connection: NatsConnection,
  stream: string,
  file: string,
  signal: AbortSignal,
): Promise<SavedStream> {
  const what = `save the stream ${stream}`;
  // Collectors can listen at the default inbox.
  const inbox = createInbox("_INBOX.coordinator.snapshot");
  const subscription = connection.subscribe(inbox);
  const handle = await open(file, "w", secretMode);
  try {
    const request = JSON.stringify({ deliver_subject: inbox, chunk_size: chunkSizeOf(connection, savedChunkBytes) });
    const saved = savedStreamSchema.parse(
      await ask(connection, { what, subject: `$JS.API.STREAM.SNAPSHOT.${stream}`, data: request }, signal),
    );
    const chunks = subscription[Symbol.asyncIterator]();
    for (let number = 1; ; number++) {
      const { done, value: chunk } = await inTime(what, chunks.next(), signal);
      if (done) throw new BusError(`could not ${what}: the connection was closed`);
      if (chunk.data.length === 0) {
        const { code = 0, description = "" } = chunk.headers ?? {};
        if (code !== 0 && code !== noContent) throw new BusError(`could not ${what}: ${description}`);
        break;
      }
      // The reply subject ends with the number of the chunk. The last chunk has none.
      if (chunk.reply && !chunk.reply.endsWith(`.${number}`))
        throw new BusError(`could not ${what}: a part was lost on the way`);
      // The server sends the next chunk meanwhile.
      chunk.respond();
      await handle.writeFile(chunk.data);
    }
    await handle.sync();
    return saved;
  } finally {
    subscription.unsubscribe();
    await handle.close();
  }
}

/** The stream must not exist. Throws BusError. */
export async function restoreStream(
  connection: NatsConnection,
  { saved, file, replicas }: RestoreOptions,
  signal: AbortSignal,
): Promise<void> {
  const { config, state } = saved;
  const what = `restore the stream ${config.name}`;
  const request = JSON.stringify({ config: { ...config, ...copySettings(connection, replicas) }, state });
  const handle = await open(file, "r");
  try {
    const { deliver_subject: subject } = restoreSchema.parse(
      await ask(connection, { what, subject: `$JS.API.STREAM.RESTORE.${config.name}`, data: request }, signal),
    );
    const readChunk = () => handle.read(Buffer.alloc(chunkSizeOf(connection, restoredChunkBytes)));
    let read = await readChunk();
    const unanswered = "the NATS server that began the restore does not take its data: try again";
    for (let chunk = 0, isEnd = false; !isEnd; chunk++) {
      const send = chunk === 0 ? askWhenSubscribed : ask;
      const { buffer, bytesRead } = read;
      isEnd = bytesRead === 0;
      const timeoutMs = isEnd ? unpackTimeoutMs : answerTimeoutMs;
      const request = { what, subject, data: buffer.subarray(0, bytesRead), timeoutMs, unanswered };
      // On a busy host, each further turn of the event loop would slow the restore.
      [read] = await Promise.all([readChunk(), send(connection, request, signal)]);
    }
  } finally {
    await handle.close();
  }
}

function chunkSizeOf(connection: NatsConnection, chunkBytes: number): number {
  return Math.min(chunkBytes, connection.info?.max_payload ?? chunkBytes);
}

interface Question {
  readonly what: string;
  readonly subject: string;
  readonly data: string | Uint8Array;
  readonly timeoutMs?: number;
  /** The cause if the subject has no subscriber. */
  readonly unanswered?: string;
}

/**
 * In a cluster, an answer that names a new subject can arrive before our server knows the subscription to it. The server
 * then drops the question and says so. A repetition therefore delivers nothing twice.
 */
async function askWhenSubscribed(
  connection: NatsConnection,
  question: Question,
  signal: AbortSignal,
): Promise<unknown> {
  const endMs = performance.now() + answerTimeoutMs;
  for (;;) {
    try {
      return await ask(connection, question, signal);
    } catch (error) {
      if (!isUnanswered(error) || performance.now() >= endMs) throw error;
      await sleep(resendMs, signal);
    }
  }
}

/** Undefined if the answer is empty. */
async function ask(connection: NatsConnection, question: Question, signal: AbortSignal): Promise<unknown> {
  const { what, subject, data, timeoutMs = answerTimeoutMs, unanswered } = question;
  const request = connection.request(subject, data, { timeout: timeoutMs });
  const reply = await translated(what, abortable(request, signal), unanswered);
  const text = reply.string();
  if (text === "") return undefined;
  // Old servers refuse a chunk with plain text.
  if (!text.startsWith("{")) throw new BusError(`could not ${what}: ${text}`);
  const answer: unknown = JSON.parse(text);
  const failure = failureSchema.safeParse(answer);
  if (failure.success) throw new BusError(`could not ${what}: ${failure.data.error.description}`);
  return answer;
}

async function inTime<T>(what: string, work: Promise<T>, signal: AbortSignal): Promise<T> {
  const silence = new AbortController();
  const fault = (): BusError =>
    new BusError(`could not ${what}: the server has sent nothing for ${answerTimeoutMs} ms`);
  const timer = setTimeout(() => silence.abort(fault()), answerTimeoutMs);
  try {
    return await abortable(work, signal, silence.signal);
  } finally {
    clearTimeout(timer);
  }
}
