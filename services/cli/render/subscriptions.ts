/** Renders the output of `baton subscriptions`. */
import { formatDuration } from "../../../src/core/api/duration.ts";
import type { CollectorConsumer } from "../../../src/sdk/events/collector-consumer.ts";
import type { FailedEvent } from "../../../src/sdk/events/failed-events.ts";
import type { DurableSubscription } from "../../../src/sdk/events/listing.ts";
import { table } from "./table.ts";
import type { Line } from "./text.ts";

/** Of each subscription, in the list of all. */
const failedRowsMax = 5;

export function subscriptionLines(found: readonly DurableSubscription[], isAll: boolean, nowMs: number): Line[] {
  if (found.length === 0)
    return [
      [
        isAll
          ? "No durable subscriptions."
          : "You have no durable subscriptions. Administrators see those of others with --all.",
      ],
    ];
  const rows = found.map((one) => [
    one.name,
    one.user ?? "-",
    one.subject,
    one.kind,
    one.pendingMessages.toLocaleString("en-US"),
    lagText(one, nowMs),
    one.reader ?? (one.active ? "active" : "none"),
  ]);
  return [
    ...table(["NAME", "USER", "SUBJECT", "KIND", "PENDING", "BEHIND", "READER"], rows, ["PENDING"]),
    ...found.flatMap((one) => failureLines(one, isAll, nowMs)),
  ];
}

function failureLines({ name, user, failedEvents = [] }: DurableSubscription, isAll: boolean, nowMs: number): Line[] {
  if (failedEvents.length === 0) return [];
  const states = Map.groupBy(failedEvents, (event) => stateOf(event).replace("-", " "));
  const counts = [...states].map(([state, { length }]) => `${length} ${state}`).join(", ");
  const owner = user === undefined ? " --unowned" : ` --user ${user}`;
  return [
    [],
    [`Events of ${name}: ${counts}. See them with  baton subscriptions show ${name}${isAll ? owner : ""}`],
    ...failedTable(failedEvents.slice(0, failedRowsMax), nowMs),
  ];
}

function stateOf({ state, redelivery }: FailedEvent): string {
  return redelivery && state === "failed" ? "redelivering" : state;
}

function failedTable(failed: readonly FailedEvent[], nowMs: number): Line[] {
  const rows = failed.map((event) => [
    ...[event.key, stateOf(event), String(event.attempts)],
    event.state === "running" ? "now" : `${formatDuration(Math.max(0, nowMs - event.changedAtMs))} ago`,
    event.reason ?? "-",
  ]);
  return table(["EVENT", "STATE", "ATTEMPTS", "LAST", "REASON"], rows, ["ATTEMPTS"]);
}

export function failedEventLines(name: string, failed: readonly FailedEvent[], nowMs: number): Line[] {
  if (failed.length === 0) return [[`No event of ${name} has failed or is set aside.`]];
  const copies = failed.flatMap(({ key, message }) =>
    message === undefined ? [] : [[`${key}  ${JSON.stringify(message)}`]],
  );
  return [...failedTable(failed, nowMs), ...(copies.length > 0 ? [[], ...copies] : [])];
}

export function consumerLines({ name, stream, subject, delivery, created }: CollectorConsumer): Line[] {
  const rows = [
    ["stream", stream],
    ["subject", subject],
    [delivery === "push" ? "queue group" : "consumer", name],
  ];
  return [
    [
      created
        ? `Created the ${delivery} consumer ${name}.`
        : `The ${delivery} consumer ${name} exists, and keeps its position.`,
    ],
    ...table(["SETTING", "VALUE"], rows),
  ];
}

function lagText({ expired, oldestPendingAtMs }: DurableSubscription, nowMs: number): string {
  if (expired) return "expired";
  return oldestPendingAtMs === undefined ? "-" : formatDuration(Math.max(0, nowMs - oldestPendingAtMs));
}
