/** Renders the table of `baton subscriptions`. */
import { formatDuration } from "../../../src/core/api/duration.ts";
import type { DurableSubscription } from "../../../src/sdk/events/listing.ts";
import { table } from "./table.ts";
import type { Line } from "./text.ts";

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
  return table(["NAME", "USER", "SUBJECT", "KIND", "PENDING", "BEHIND", "READER"], rows, ["PENDING"]);
}

function lagText({ expired, oldestPendingAtMs }: DurableSubscription, nowMs: number): string {
  if (expired) return "expired";
  return oldestPendingAtMs === undefined ? "-" : formatDuration(Math.max(0, nowMs - oldestPendingAtMs));
}
