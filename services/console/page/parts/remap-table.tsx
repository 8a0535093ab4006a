/** A list of remaps, and when a drain will end. */

import type { ComponentChildren, JSX } from "preact";
import { formatDuration } from "../../../../src/core/api/duration.ts";
import { startMsOf } from "../../../../src/core/api/report.ts";
import { formatCount } from "../../../../src/core/api/units.ts";
import { endMsOf } from "../../model/curve.ts";
import { hasFlipped } from "../../model/fleet.ts";
import { outlookOf } from "../../model/outlook.ts";
import type { MoveRow, RemapRow } from "../../model/tables.ts";
import { useCluster } from "../cluster.ts";
import { Meter } from "./layout.tsx";
import { PhaseBadge, RemapTags, SourceToTarget } from "./names.tsx";
import { type Column, Table } from "./table.tsx";
import { Relative, roughly } from "./time.tsx";

/** When the last of these remaps or moves will have drained. */
export function DrainEnd({ remaps }: { readonly remaps: readonly (RemapRow | MoveRow)[] }): JSX.Element {
  const { nowMs } = useCluster();
  const outlook = outlookOf(remaps, nowMs);
  const left = "atMs" in outlook ? roughly(outlook.atMs - nowMs) : "";
  const texts: Record<typeof outlook.kind, string> = {
    estimated: `in about ${left}`,
    deadline: `in ${left}, by the deadline`,
    ending: "in a moment",
    steady: "not in sight: the connections don't fall",
    unknown: "not estimated yet",
    shared: "after the share has reached 100 %",
    unchecked: "after the checks pass",
  };
  return <>{texts[outlook.kind]}</>;
}

function Progress({ remap }: { readonly remap: RemapRow }): ComponentChildren {
  const { atSwitch, remaining, cut, lost } = remap.flows;
  if (!hasFlipped(remap)) return <span class="dim">not switched</span>;
  if (remap.flowsUnknown) return "unknown";
  if (endMsOf(remap) !== undefined)
    return `${formatCount(atSwitch)}${cut + lost > 0 ? `, of which ${formatCount(cut + lost)} broke` : ""}`;
  return (
    <>
      <Meter share={remaining / atSwitch} tone="warn" /> {formatCount(remaining)}{" "}
      {remaining <= atSwitch && `of ${formatCount(atSwitch)} `}open
    </>
  );
}

function End({ remap }: { readonly remap: RemapRow }): ComponentChildren {
  const endMs = endMsOf(remap);
  return endMs === undefined ? (
    <DrainEnd remaps={[remap]} />
  ) : (
    `after ${formatDuration(endMs - (startMsOf(remap) ?? endMs))}`
  );
}

const columns: readonly Column<RemapRow>[] = [
  {
    name: "Remap",
    cell: ({ id, address, policy }) => (
      <a class="mono" href={`/remaps/${id}`}>
        {address}
        {policy.ports && ` ${policy.ports.join(",")}`}
      </a>
    ),
  },
  { name: "Move", cell: (remap) => <SourceToTarget remap={remap} /> },
  {
    name: "Phase",
    cell: (remap) => (
      <span class="badges">
        <PhaseBadge remap={remap} />
        <RemapTags remap={remap} />
      </span>
    ),
  },
  { name: "Old connections", cell: (remap) => <Progress remap={remap} /> },
  {
    name: "Started",
    cell: (remap) => (
      <>
        <Relative atMs={startMsOf(remap) ?? 0} /> <span class="dim">by {remap.requestedBy}</span>
      </>
    ),
  },
  { name: "End", cell: (remap) => <End remap={remap} /> },
];

/** Newest first. */
export function RemapTable(props: {
  readonly remaps: readonly RemapRow[];
  readonly empty: ComponentChildren;
  readonly rowsPerPage?: number;
}): JSX.Element {
  const rows = props.remaps.toSorted((a, b) => (b.phaseAtMs.preparing ?? 0) - (a.phaseAtMs.preparing ?? 0));
  return <Table {...props} columns={columns} rows={rows} keyOf={({ id }) => id} />;
}
