/** Reads the messages of one subject without changing any durable consumer. */
import { AckPolicy, type ConsumerInfo, type JetStreamManager, nanos, type StoredMsg } from "nats";
import { unlessAbsent } from "./durable.ts";
import { type Cursor, deliveryFrom } from "./position.ts";

export interface Selected {
  readonly manager: JetStreamManager;
  readonly stream: string;
  readonly subject: string;
}

/** The server then removes the consumer of a process that has crashed. */
export const abandonedMs = 60_000;

export function addTemporaryConsumer({ manager, stream, subject }: Selected, from: Cursor): Promise<ConsumerInfo> {
  return manager.consumers.add(stream, {
    ...deliveryFrom(from),
    filter_subject: subject,
    ack_policy: AckPolicy.None,
    inactive_threshold: nanos(abandonedMs),
    mem_storage: true,
    num_replicas: 1,
  });
}

export function firstMessageFrom({ manager, stream, subject }: Selected, seq: number): Promise<StoredMsg | undefined> {
  // The client's type lacks `next_by_subj`.
  const request = { seq, next_by_subj: subject };
  return unlessAbsent(manager.streams.getMessage(stream, request));
}

/** Asks the server after which sequence a reader would begin, and how many messages it would find. */
export async function locate(selected: Selected, from: Cursor): Promise<{ sequence: number; count: number }> {
  const { name, delivered, num_pending } = await addTemporaryConsumer(selected, from);
  await selected.manager.consumers.delete(selected.stream, name).catch(() => undefined);
  return { sequence: delivered.stream_seq, count: num_pending };
}
