/**
 * A NATS server, and a record of what a library asks of it. Each stream has a few messages at a subject that no subscription
 * selects. So a subscription shows its start in the consumer that it creates, and it asks for messages only if it follows.
 */
import {
  type ConsumerConfig,
  connect,
  type JetStreamManager,
  type NatsConnection,
  type Payload,
  StorageType,
} from "nats";
import { vi } from "vitest";
import type { BatonEvents } from "../../../src/sdk/events/events.ts";
import { consumersOf } from "../../support/consumers.ts";
import { startNatsServer } from "../../support/nats-server.ts";
import type { Caller } from "./comparison.ts";

const streams = ["connections", "remaps", "audit", "cluster", "flows"] as const;
const streamOf = (kind: string): string => `BATON_${kind.toUpperCase()}`;
const messagesPerStream = 60;

async function addStreams(manager: JetStreamManager): Promise<void> {
  for (const kind of streams) {
    const subjects = [`baton.${kind}.>`, `other.${kind}`];
    await manager.streams.add({ name: streamOf(kind), subjects, storage: StorageType.Memory });
    await Promise.all(Array.from({ length: messagesPerStream }, () => manager.jetstream().publish(`other.${kind}`)));
  }
}

async function removeConsumers(manager: JetStreamManager, stream: string): Promise<void> {
  // The library may be removing it too.
  for (const { name } of await consumersOf(manager, stream))
    await manager.consumers.delete(stream, name).catch(() => undefined);
}

/** The position, the lock and the records of a durable subscription differ between the versions. They read no message. */
function reads({ durable_name: name, ack_policy }: ConsumerConfig): boolean {
  return name === undefined ? ack_policy === "none" : name === "vector" || name.startsWith("shared-");
}

function selectionOf({ filter_subject, deliver_policy, opt_start_seq, opt_start_time, ...rest }: ConsumerConfig) {
  const isPushed = rest.deliver_subject !== undefined;
  return { filter_subject, deliver_policy, opt_start_seq, opt_start_time, name: rest.durable_name, isPushed };
}

/**
 * Reports what any connection of this process publishes. A subscriber would not do: the server may answer a request before it has
 * passed that request on.
 */
function onPublished(sample: NatsConnection, report: (subject: string, payload?: Payload) => void): Disposable {
  const prototype: NatsConnection = Object.getPrototypeOf(sample);
  const { publish } = prototype;
  return vi.spyOn(prototype, "publish").mockImplementation(function (this: NatsConnection, subject, payload, options) {
    publish.call(this, subject, payload, options);
    report(subject, payload);
  });
}

export interface RecordingNats extends AsyncDisposable {
  callerOf(Events: typeof BatonEvents): Caller;
}

export async function startRecordingNats(): Promise<RecordingNats> {
  const resources = new AsyncDisposableStack();
  const { servers } = resources.use(await startNatsServer());
  const connection = resources.adopt(await connect({ servers: [...servers] }), (one) => one.close());
  const manager = await connection.jetstreamManager();
  await addStreams(manager);
  let created: { readonly stream_name: string; readonly config: ConsumerConfig }[] = [];
  let onPull = (): void => undefined;
  resources.use(
    onPublished(connection, (subject, payload) => {
      if (subject.includes(".CREATE.")) created.push(JSON.parse(Buffer.from(payload ?? "").toString()));
      if (subject.includes(".MSG.NEXT.")) onPull();
    }),
  );

  async function resultOf(events: BatonEvents, method: string, args: readonly unknown[]): Promise<string> {
    const pulled = new Promise<string>((resolve) => {
      onPull = () => resolve("follows");
    });
    const returned = Reflect.get(events, method).apply(events, args);
    const ended = (returned instanceof Promise ? returned : Array.fromAsync(returned)).then(() => "ends");
    const result = await Promise.race([ended, pulled]);
    await events.close();
    await ended.catch(() => undefined);
    return result;
  }

  const callerOf =
    (Events: typeof BatonEvents): Caller =>
    async (method, args) => {
      created = [];
      const events = await Events.connect(servers);
      try {
        const result = await resultOf(events, method, args);
        const reader = created.findLast(({ config }) => reads(config));
        const position = created.find(({ config }) => config.durable_name?.startsWith("position-"));
        const subscription = position?.config.durable_name;
        return {
          sent: { result, subscription, stream: reader?.stream_name, ...(reader && selectionOf(reader.config)) },
        };
      } catch (error) {
        return { refused: String(error) };
      } finally {
        await events.close();
        for (const stream of new Set(created.map((one) => one.stream_name))) await removeConsumers(manager, stream);
      }
    };
  return { callerOf, [Symbol.asyncDispose]: () => resources.disposeAsync() };
}
