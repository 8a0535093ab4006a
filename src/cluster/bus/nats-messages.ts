/** Writes messages to a stream, and reads them in order. Flow events carry the proof of their sender. */
import {
  AckPolicy,
  consumerOpts,
  DeliverPolicy,
  headers,
  type JetStreamSubscription,
  type JsMsg,
  type NatsConnection,
  ReplayPolicy,
} from "nats";
import { flowSubjects } from "../../core/flow/events.ts";
import { abortable } from "../../runtime/abortable.ts";
import type { FlowProof } from "../authority/flow-proof.ts";
import { senderOf } from "../rpc/codec/flow-event-codec.ts";
import { BusError, type BusMessage, type ConsumeOptions } from "./bus.ts";
import { translated } from "./nats-fault.ts";
import { requestTimeoutMs } from "./nats-streams.ts";

/** A consumer that receives nothing for twice this time subscribes again. */
const idleHeartbeatMs = 5_000;
/** A single server loses a consumer only with the connection or the stream, and the bus notices both without heartbeats. */
const rareHeartbeatMs = 30_000;
const nanosPerMs = 1_000_000;
/** Header of a flow event with the proof of its sender. */
const proofHeader = "Baton-Proof";
const flowPrefix = flowSubjects.slice(0, -1);

interface NewMessage {
  readonly subject: string;
  readonly data: Uint8Array;
  readonly messageId: string;
}

/** Returns the message's sequence in its stream. */
export async function publishMessage(
  connection: NatsConnection,
  { subject, data, messageId }: NewMessage,
  proof?: string,
): Promise<bigint> {
  const head = headers();
  head.set("Nats-Msg-Id", messageId);
  if (proof !== undefined) head.set(proofHeader, proof);
  const reply = await connection.request(subject, data, { timeout: requestTimeoutMs, headers: head });
  return readAcknowledgement(reply.data);
}

export async function subscribeInOrder(
  connection: NatsConnection,
  options: ConsumeOptions,
): Promise<JetStreamSubscription> {
  const wanted = consumerOpts({
    deliver_policy: DeliverPolicy.StartSequence,
    opt_start_seq: Number(options.from),
    ack_policy: AckPolicy.None,
    replay_policy: ReplayPolicy.Instant,
  });
  wanted.orderedConsumer();
  wanted.bindStream(options.stream);
  wanted.idleHeartbeat(options.isIdle && connection.info?.cluster === undefined ? rareHeartbeatMs : idleHeartbeatMs);
  return await connection.jetstream({ timeout: requestTimeoutMs }).subscribe(options.subject, wanted);
}

export async function* batchesOf(
  subscription: JetStreamSubscription,
  options: ConsumeOptions,
  proof: FlowProof | undefined,
): AsyncGenerator<readonly BusMessage[], void, undefined> {
  const messages = subscription[Symbol.asyncIterator]();
  let expected = options.from;
  for (;;) {
    const batch: JsMsg[] = [];
    do {
      const next = await translated(`consume ${options.subject}`, abortable(messages.next(), options.signal));
      if (next.done) throw new BusError(`consuming ${options.subject} ended`);
      const sequence = BigInt(next.value.info.streamSequence);
      // The server has forgotten a consumer that had no message yet, and the client made one that begins anew.
      if (sequence < expected) throw new BusError(`the server has forgotten the consumer of ${options.subject}`);
      expected = sequence + 1n;
      batch.push(next.value);
    } while (subscription.getPending() > 0 && batch.length < options.batchMax);
    yield proof === undefined || !isFlowSubject(options.subject)
      ? batch.map(toBusMessage)
      : await Promise.all(batch.map((one) => checked(one, proof)));
  }
}

function toBusMessage({ subject, data, info }: JsMsg): BusMessage {
  return { subject, sequence: BigInt(info.streamSequence), data, pending: info.pending };
}

async function checked(message: JsMsg, proof: FlowProof): Promise<BusMessage> {
  const fault = await proof.fault({
    sender: senderOf(message.data) ?? "",
    data: message.data,
    proof: message.headers?.get(proofHeader) ?? "",
    storedAtMs: message.info.timestampNanos / nanosPerMs,
  });
  return { ...toBusMessage(message), ...(fault !== undefined && { fault }) };
}

export function isFlowSubject(subject: string): boolean {
  return subject.startsWith(flowPrefix);
}

/** Reads an acknowledgement: `{"stream":…,"seq":…}`, or `{"error":{…}}`. */
function readAcknowledgement(data: Uint8Array): bigint {
  const answer = JSON.parse(Buffer.from(data).toString("utf8")) as { seq?: unknown; error?: { description?: unknown } };
  if (answer.error !== undefined)
    throw new BusError(`JetStream refused the message: ${String(answer.error.description)}`);
  if (typeof answer.seq !== "number" || answer.seq < 1)
    throw new BusError("JetStream acknowledged the message without a sequence");
  return BigInt(answer.seq);
}
