/** What the subcommands of `baton subscriptions` do. */
import type { Json } from "../../../src/core/api/json.ts";
import type { ConsumerOptions } from "../../../src/sdk/events/collector-consumer.ts";
import { EventUnavailable, type FailedEvent } from "../../../src/sdk/events/failed-events.ts";
import type { BatonEvents } from "../../../src/sdk/events/subscription.ts";
import type { NatsOptions } from "../event-access.ts";
import { exitCodes } from "../exit-code.ts";
import { CommandFailed } from "../failure.ts";
import { consumerLines, failedEventLines, subscriptionLines } from "../render/subscriptions.ts";
import type { Line } from "../render/text.ts";

export interface SubscriptionsOptions extends NatsOptions, Omit<ConsumerOptions, "from"> {
  readonly all?: true;
  readonly user?: string;
  readonly unowned?: true;
  readonly since?: Date;
  readonly reason?: string;
}

export interface Request {
  readonly events: BatonEvents;
  readonly options: SubscriptionsOptions;
  readonly name: string;
  readonly keys: readonly string[];
  readonly nowMs: number;
}

export interface Result {
  readonly json: Json;
  readonly lines: readonly Line[];
}

function userIn({ unowned, user }: SubscriptionsOptions): string | null | undefined {
  return unowned ? null : user;
}

function unknownName({ name, options }: Request): CommandFailed {
  const whose = options.unowned ? "without a user" : `of ${options.user ?? "yours"}`;
  const next =
    "see the names and users with  baton subscriptions; administrators add --all, and --user or --unowned here";
  return new CommandFailed(exitCodes.refused, `there is no durable subscription ${name} ${whose}`, next);
}

function unknownKey(name: string, key: string, what: string): CommandFailed {
  const next = `see its events with  baton subscriptions show ${name}`;
  return new CommandFailed(exitCodes.refused, `the subscription ${name} has no event ${key} that ${what}`, next);
}

async function failedEventsOf(request: Request): Promise<readonly FailedEvent[]> {
  const { events, name, options } = request;
  const user = userIn(options);
  const found = (await events.subscriptions({ all: user !== undefined })).filter(
    (one) => one.name === name && (user === undefined || (one.user ?? null) === user),
  );
  if (found.length === 0) throw unknownName(request);
  return found.flatMap(({ failedEvents = [] }) => failedEvents);
}

export async function list({ events, options, nowMs }: Request): Promise<Result> {
  const found = await events.subscriptions(options);
  return { json: found as unknown as Json, lines: subscriptionLines(found, options.all ?? false, nowMs) };
}

export async function show(request: Request): Promise<Result> {
  const failed = await failedEventsOf(request);
  return { json: failed as unknown as Json, lines: failedEventLines(request.name, failed, request.nowMs) };
}

export async function setAside({ events, name, keys: [key = ""], options }: Request): Promise<Result> {
  if (!(await events.setAside(name, key, { user: userIn(options), reason: options.reason })))
    throw unknownKey(name, key, "has failed");
  return { json: { setAside: key }, lines: [[`The subscription ${name} will pass the event ${key}.`]] };
}

/** The keys that the command names. Refuses one whose event is not among those that `fits` accepts. */
async function chosenKeys(request: Request, fits: (event: FailedEvent) => boolean): Promise<readonly string[]> {
  const fitting = (await failedEventsOf(request)).filter(fits).map(({ key }) => key);
  const keys = request.options.all ? fitting : [...new Set(request.keys)];
  const unknown = keys.find((key) => !fitting.includes(key));
  if (unknown !== undefined) throw unknownKey(request.name, unknown, "is set aside");
  return keys;
}

function countOf({ length }: readonly string[]): string {
  return `${length} ${length === 1 ? "event" : "events"}`;
}

export async function discard(request: Request): Promise<Result> {
  const { events, name, options } = request;
  const keys = await chosenKeys(request, ({ state }) => state === "set-aside");
  for (const key of keys) await events.discard(name, key, { user: userIn(options) });
  return { json: { discarded: keys }, lines: [[`Discarded ${countOf(keys)} of the subscription ${name}.`]] };
}

/** An event that is no longer available does not hold up the others. */
export async function redeliver(request: Request): Promise<Result> {
  const { events, name, options } = request;
  const [requested, unavailable]: [string[], string[]] = [[], []];
  for (const key of await chosenKeys(request, ({ state, redelivery }) => state === "set-aside" || redelivery === true))
    try {
      if (await events.redeliver(name, key, { user: userIn(options) })) requested.push(key);
    } catch (error) {
      if (!(error instanceof EventUnavailable)) throw error;
      unavailable.push(key);
    }
  const outcome = `subscription ${name} will get ${countOf(requested)} again`;
  if (unavailable.length === 0) return { json: { redelivering: requested }, lines: [[`The ${outcome}.`]] };
  throw new CommandFailed(
    exitCodes.refused,
    `the ${outcome}, but not ${unavailable.join(", ")}, which NATS has removed`,
    `see what is left of them with  baton subscriptions show ${name}`,
  );
}

export async function add({ events, name, options }: Request): Promise<Result> {
  const { since } = options;
  const consumer = await events.addConsumer(name, { ...options, user: userIn(options), from: since && { since } });
  return { json: { ...consumer }, lines: consumerLines(consumer) };
}

export async function remove(request: Request): Promise<Result> {
  const { events, name, options } = request;
  if (!(await events.forget(name, { user: userIn(options) }))) throw unknownName(request);
  return { json: { removed: name }, lines: [[`Removed the subscription ${name}.`]] };
}
