/**
 * Reads all changes of a bucket, and asks the server for more only when the reader has taken them. The client's own watch
 * would receive and queue many megabytes in one turn of the event loop.
 */
import {
  AckPolicy,
  ConsumerEvents,
  type ConsumerMessages,
  DeliverPolicy,
  type JetStreamClient,
  type JsMsg,
  NatsError,
  nanos,
} from "nats";
import { sleep } from "../../runtime/retry.ts";
import { BusError } from "./bus.ts";

export interface Source {
  readonly stream: string;
  /** All subjects of the stream. */
  readonly subjects: string;
}

/** Maximum number of messages that are requested and not yet taken. */
export const pulledAtOnce = 256;
/** A consumer that sends nothing for twice this time is replaced, unless the connection was lost meanwhile. */
const heartbeatMs = 5_000;
/** The server removes a consumer that nobody has asked for this long. */
const inactiveMs = 10_000;
const resumePauseMs = 100;

/**
 * The stream's messages in order. Calls `onComplete` once, when those that were stored at the beginning have been taken. If
 * the consumer is lost, a new one continues. Ends when the signal aborts. Throws NatsError if no consumer can be created,
 * and BusError if the stream was replaced.
 */
export async function* pulledMessages(
  jetstream: JetStreamClient,
  source: Source,
  onComplete: () => void,
  signal: AbortSignal,
): AsyncGenerator<JsMsg, void, undefined> {
  const { streams } = await jetstream.jetstreamManager(false);
  const { state, created } = await streams.info(source.stream);
  let next = 1;
  let isComplete = false;
  const complete = (): void => {
    if (!isComplete) onComplete();
    isComplete = true;
  };
  while (!signal.aborted) {
    using consumer = await consume(jetstream, source, next, signal);
    if (consumer.isAtEnd) complete();
    let taken = 0;
    try {
      for await (const message of consumer.messages) {
        const { deliverySequence, streamSequence, pending } = message.info;
        if (signal.aborted || deliverySequence !== ++taken) break;
        next = streamSequence + 1;
        yield message;
        // Old servers may count too many pending messages, and the last message may have been removed since.
        if (pending === 0 || streamSequence >= state.last_seq) complete();
      }
    } catch (error) {
      if (!(error instanceof NatsError)) throw error;
    }
    await sleep(resumePauseMs, signal).catch(() => undefined);
    if (!signal.aborted && (await streams.info(source.stream)).created !== created)
      throw new BusError(`the stream ${source.stream} was deleted and created again`);
  }
}

interface Consuming extends Disposable {
  /** They end when the signal aborts or the consumer falls silent. */
  readonly messages: ConsumerMessages;
  /** The stream had no message for this consumer at its creation. */
  readonly isAtEnd: boolean;
}

async function consume(
  jetstream: JetStreamClient,
  { stream, subjects }: Source,
  from: number,
  signal: AbortSignal,
): Promise<Consuming> {
  const { consumers } = await jetstream.jetstreamManager(false);
  const info = await consumers.add(stream, {
    deliver_policy: DeliverPolicy.StartSequence,
    opt_start_seq: from,
    // Without a filter, nats-server 2.9.10 counts removed messages as pending.
    filter_subject: subjects,
    ack_policy: AckPolicy.None,
    inactive_threshold: nanos(inactiveMs),
    mem_storage: true,
    num_replicas: 1,
  });
  const messages = await jetstream.consumers
    .getPullConsumerFor(info)
    .consume({ max_messages: pulledAtOnce, idle_heartbeat: heartbeatMs, abort_on_missing_resource: true });
  const stop = (): void => messages.stop();
  signal.addEventListener("abort", stop);
  if (signal.aborted) stop();
  void stopWhenSilent(messages);
  return {
    messages,
    isAtEnd: info.num_pending === 0,
    [Symbol.dispose]() {
      signal.removeEventListener("abort", stop);
      stop();
    },
  };
}

async function stopWhenSilent(messages: ConsumerMessages): Promise<void> {
  for await (const { type } of await messages.status()) if (type === ConsumerEvents.HeartbeatsMissed) messages.stop();
}
