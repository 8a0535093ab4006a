/** Renders the checks and the share of a remap, and who keeps its source busy, as pairs of a label and its content. */

import { stateOfCheck } from "../../../src/core/api/check.ts";
import type { FlowGroup, SideCounts } from "../../../src/core/api/drain.ts";
import { formatDuration } from "../../../src/core/api/duration.ts";
import { hasEnded } from "../../../src/core/api/goal.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { counted, formatCount } from "../../../src/core/api/units.ts";
import { paint, type Span } from "./text.ts";

export type Row = readonly [label: string, content: Span | readonly Span[]];

const groupsShownMax = 5;
const checkPaint = { passes: "green", fails: "red", "is deferred": "yellow" } as const;

export function steeringRows(remap: Remap): Row[] {
  const { checks = [], policy, rampToPercent, sides, source, target } = remap;
  const ramp = rampToPercent === undefined ? "" : `, on a ramp to ${rampToPercent}%`;
  const share: Row = ["share", `${policy.sharePercent}% of new connections go to ${target}${ramp}`];
  return [
    ...checks.map((result): Row => {
      const state = stateOfCheck(result);
      return ["check", [`${result.check} `, paint(state, checkPaint[state]), `: ${result.message}`]];
    }),
    ...(policy.sharePercent === undefined || hasEnded(remap) ? [] : [share]),
    ...(sides === undefined ? [] : [sideRow(source, sides.source), sideRow(target, sides.target)]),
  ];
}

function sideRow(instance: string, { accepted, refused, resets }: SideCounts): Row {
  const parts = [counted(accepted, "new TCP connection"), counted(refused, "refusal"), counted(resets, "reset")];
  return [`at ${instance}`, parts.join(", ")];
}

export function busyRows({ busy, estimate }: Pick<Remap, "busy" | "estimate">, nowMs: number): Row[] {
  const groups: Row[] =
    busy === undefined
      ? []
      : [
          ["by port", groupsText(busy.ports)],
          ["by network", groupsText(busy.networks)],
          ["by age", groupsText(busy.ages)],
        ];
  const shown = groups.filter(([, text]) => text !== "");
  if (estimate === undefined) return shown;
  const { endsAtMs } = estimate;
  const end =
    endsAtMs === undefined
      ? paint("not in sight: the number of connections does not fall", "yellow")
      : `in about ${formatDuration(Math.max(1_000, Math.round((endsAtMs - nowMs) / 1_000) * 1_000))}, from how the connections have fallen`;
  return [...shown, ["end", end]];
}

function groupsText(groups: readonly FlowGroup[]): string {
  const shown = groups.slice(0, groupsShownMax).map(({ name, flows }) => `${name}: ${formatCount(flows)}`);
  return [...shown, ...(groups.length > groupsShownMax ? ["and others"] : [])].join(", ");
}
