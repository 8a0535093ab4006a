/** Renders the sums of `baton flows --by` as a table and as JSON. */
import type { Json, JsonObject } from "../../../src/core/api/json.ts";
import { counted, formatCount } from "../../../src/core/api/units.ts";
import { groupsMax, hasAllBytes, type Summary, type Totals } from "../flows/summary.ts";
import { eventLine } from "./connection-events.ts";
import { table } from "./table.ts";
import type { Line } from "./text.ts";

/** A sum that may lack bytes has other fields, so that no program takes it for complete. */
export function summaryJson(summary: Summary): Json {
  const { by, groups, others, gaps, gapCount } = summary;
  const fields = (totals: Totals): JsonObject => {
    const { opened, closed, withoutBytes, bytesIn, bytesOut } = totals;
    return {
      ...(by !== "end" && { opened }),
      closed,
      withoutBytes,
      ...(hasAllBytes(totals, summary)
        ? { bytesIn, bytesOut }
        : { bytesInAtLeast: bytesIn, bytesOutAtLeast: bytesOut }),
    };
  };
  return {
    by,
    groups: groups.map(([name, totals]) => ({ [by]: name, ...fields(totals) })),
    ...(others && { others: fields(others) }),
    gapCount,
    gaps: gaps as Json,
  };
}

export function summaryLines(summary: Summary): Line[] {
  const { by, groups, others, gaps, gapCount } = summary;
  const all = [...groups, ...(others ? [["others", others] as const] : [])];
  const rows = all.map(([name, totals]) => [
    name,
    ...[...(by === "end" ? [] : [totals.opened]), totals.closed].map(formatCount),
    ...[totals.bytesIn, totals.bytesOut].map(
      (sum) => `${hasAllBytes(totals, summary) ? "" : ">= "}${formatCount(sum)}`,
    ),
  ]);
  const figures = [...(by === "end" ? [] : ["OPENED"]), "CLOSED", "BYTES IN", "BYTES OUT"];
  const reasons = reasonsOf(
    all.map(([, totals]) => totals),
    gapCount,
  );
  if (rows.length === 0 && gapCount === 0) return [["No connection events."]];
  return [
    ...gaps.map(eventLine),
    ...(gapCount > gaps.length ? [[`${counted(gapCount - gaps.length, "further gap")}`]] : []),
    ...(rows.length === 0 ? [] : table([by.toUpperCase(), ...figures], rows, figures)),
    ...(rows.length === 0 ? [] : reasons.map((reason) => [reason])),
  ];
}

function reasonsOf(all: readonly Totals[], gapCount: number): string[] {
  const withoutBytes = all.reduce((sum, totals) => sum + totals.withoutBytes, 0);
  return [
    ...(gapCount > 0 ? ["All figures may be too low because of the gaps."] : []),
    ...(withoutBytes > 0 ? [`The bytes of ${counted(withoutBytes, "closed connection")} were not counted.`] : []),
    ...(all.some(({ opened, closed }) => opened > closed) ? ["The bytes of a connection count when it closes."] : []),
  ];
}

export const overflowNote: string =
  `warning: only the first ${formatCount(groupsMax)} clients were counted one by one, so the others may include busier ones\n` +
  "next: select fewer with --peer, --port or a shorter time";
