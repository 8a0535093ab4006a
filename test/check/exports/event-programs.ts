/**
 * Programs and test doubles as users have written them for released versions of `baton/events`. The type check compiles them.
 *
 * The comparison with the baseline allows a further field in a result, but that breaks a double which builds such results. So never
 * adapt these functions to a change of the types. Add a double when a release exports a further type of result.
 */
import type {
  BatonEvents,
  CollectorConsumer,
  ConnectionEvent,
  Delivered,
  DurableSubscription,
  FailedEvent,
  Received,
  RemapMessage,
  Subscription,
} from "../../../src/sdk/events/events.ts";

type Event = ConnectionEvent;
const ready = { ready: Promise.resolve() };

async function* received(messages: Event[]): AsyncGenerator<Received<Event>, void> {
  for (const message of messages) yield { message, sequence: 1, subject: "test", atMs: 0 };
}

/** Version 0.6.0. */
export function doublesWithoutAttempts(messages: Event[]): unknown {
  const named: Subscription<Event> = Object.assign(received(messages), ready);
  async function* inferred() {
    for (const message of messages) yield { message, sequence: 1, subject: "test", atMs: 0 };
  }
  const listed: DurableSubscription = {
    ...{ name: "audit", stream: "test", subject: "test", kind: "single" },
    ...{ active: true, pendingMessages: 0, expired: false },
  };
  const events: Pick<BatonEvents, "connections" | "subscriptions" | "forget"> = {
    connections: () => Object.assign(inferred(), ready),
    subscriptions: async () => [listed],
    forget: async () => true,
  };
  return [named, events];
}

/** Version 0.7.0. */
export function doublesWithAttempts(messages: Event[]): unknown {
  async function* delivered(): AsyncGenerator<Delivered<Event>, void> {
    for await (const event of received(messages))
      yield { ...event, attempt: 1, retry: () => undefined, setAside: async () => undefined };
  }
  const named: Subscription<Event> = Object.assign(delivered(), ready);
  const failed: FailedEvent = { key: "connections-1-0", state: "failed", attempts: 1, changedAtMs: 0 };
  const consumer: CollectorConsumer = {
    name: "logs",
    stream: "test",
    subject: "test",
    delivery: "pull",
    created: true,
  };
  const events: Pick<BatonEvents, "connections" | "setAside" | "discard" | "addConsumer"> = {
    connections: () => named,
    setAside: async () => true,
    discard: async () => true,
    addConsumer: async () => consumer,
  };
  return [events, failed];
}

/** Versions 0.6.0 and 0.7.0. */
export async function readers(subscription: Subscription<Event>): Promise<unknown> {
  for await (const { message, attempt, retry, setAside } of subscription)
    if (attempt < 3) retry(message.id);
    else await setAside();
  const first = await subscription.next();
  if (!first.done) first.value.retry();
  const raced = await Promise.race([subscription.next(), ready.ready]);
  if (raced && !raced.done) raced.value.retry();
  const later: Promise<IteratorResult<Delivered<Event>, void>> = subscription.next().finally(() => undefined);
  const attempts: number[] = [
    ...(await Array.fromAsync(subscription, ({ attempt }) => attempt)),
    await subscription.next().then((step) => (step.done ? 0 : step.value.attempt)),
  ];
  const old: AsyncGenerator<Received<Event>, void> = subscription;
  const present: AsyncGenerator<Delivered<Event>, void> = subscription;
  async function* passedOn(): AsyncGenerator<Delivered<Event>, void> {
    yield* subscription;
  }
  await using disposed = subscription;
  await subscription.return();
  return [later, attempts, old, present, passedOn, disposed];
}

/** Wrong programs, which must not compile. */
export function mistakes(
  subscription: Subscription<Event>,
  remaps: AsyncGenerator<Received<RemapMessage>, void>,
): unknown {
  // @ts-expect-error: these are the events of another stream
  const read: AsyncIterable<Received<RemapMessage>> = subscription;
  // @ts-expect-error: so are these
  const double: Subscription<Event> = Object.assign(remaps, ready);
  return [read, double];
}
