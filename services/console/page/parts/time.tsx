/** Times and durations as the page shows them. */
import type { JSX } from "preact";
import { formatDuration } from "../../../../src/core/api/duration.ts";
import { useCluster } from "../cluster.ts";

const dayMs = 86_400_000;

/** In whole seconds, for a duration that changes while it is shown. */
export function roughly(ms: number): string {
  if (ms >= 2 * dayMs) return `${Math.round(ms / dayMs)}\u00a0days`;
  return ms < 59_500 ? `${Math.max(0, Math.round(ms / 1_000))}\u00a0s` : formatDuration(Math.max(60_000, ms));
}

/** "5 s ago" or "in 5 s". */
export function Relative({ atMs }: { readonly atMs: number }): JSX.Element {
  const aheadMs = atMs - useCluster().nowMs;
  const at = new Date(atMs);
  return (
    <time dateTime={at.toISOString()} title={at.toString()}>
      {aheadMs > 500 ? `in ${roughly(aheadMs)}` : `${roughly(-aheadMs)} ago`}
    </time>
  );
}

/** Created on first use, because that takes long and the overview needs none. */
let dateAndTime: Intl.DateTimeFormat | undefined;

export function Absolute({ atMs }: { readonly atMs: number }): JSX.Element {
  dateAndTime ??= new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" });
  return <time dateTime={new Date(atMs).toISOString()}>{dateAndTime.format(atMs)}</time>;
}
