/** The evacuations that are under way, and those that can be undone. */
import type { ComponentChildren, JSX } from "preact";
import { formatCount } from "../../../../src/core/api/units.ts";
import { holdersOf } from "../../model/fleet.ts";
import type { EvacuationRow } from "../../model/tables.ts";
import { useCall, useCluster } from "../cluster.ts";
import { Action } from "../dialogs/dialog.tsx";
import { UndoDialog } from "../dialogs/move.tsx";
import { StopDialog } from "../dialogs/orders.tsx";
import type { OutputOf } from "../server.ts";
import { Advice } from "./command.tsx";
import { Card, Meter } from "./layout.tsx";
import { InstanceLink } from "./names.tsx";
import { type Column, Table } from "./table.tsx";
import { Relative } from "./time.tsx";

const rowsPerPage = 5;
/** The list is also read whenever an evacuation changes its phase. */
const evacuatedEveryMs = 30_000;

export function Evacuations(): ComponentChildren {
  const rows = [...useCluster().tables.evacuations.values()];
  return (
    rows.length > 0 && (
      <Card title="Evacuations">
        <Table columns={evacuationColumns} rows={rows} keyOf={({ id }) => id} empty="" rowsPerPage={rowsPerPage} />
      </Card>
    )
  );
}

export function Evacuated({ only }: { readonly only?: string }): ComponentChildren {
  const { tables, mayAct } = useCluster();
  const phases = Array.from(tables.evacuations.values(), ({ id, phase }) => `${id} ${phase}`).join();
  const { answer } = useCall("evacuated", mayAct ? {} : undefined, evacuatedEveryMs, phases);
  const holderOf = holdersOf(tables);
  const isAway = (address: string, source: string): boolean => {
    const row = tables.addresses.get(address);
    return row !== undefined && holderOf(row) !== source;
  };
  const rows = (answer?.value ?? [])
    .map((row) => ({ ...row, addresses: row.addresses.filter((address) => isAway(address, row.source)) }))
    .filter(
      ({ source, addresses }) => (only ?? source) === source && tables.instances.has(source) && addresses.length > 0,
    )
    .sort((a, b) => b.startedAtMs - a.startedAtMs);
  return (
    rows.length > 0 && (
      <Card title="Evacuated">
        <Table
          columns={evacuatedColumns}
          rows={rows}
          keyOf={({ source }) => source}
          empty=""
          rowsPerPage={rowsPerPage}
        />
      </Card>
    )
  );
}

const evacuatedColumns: readonly Column<OutputOf<"evacuated">[number]>[] = [
  { name: "Instance", cell: ({ source }) => <InstanceLink name={source} /> },
  { name: "Addresses elsewhere", cell: ({ addresses }) => formatCount(addresses.length) },
  {
    name: "Started",
    cell: ({ startedAtMs, requestedBy }) => (
      <>
        <Relative atMs={startedAtMs} /> <span class="dim">by {requestedBy}</span>
      </>
    ),
  },
  {
    name: "Actions",
    kind: "actions",
    cell: ({ source }) => (
      <Action label="Undo" of={`the evacuation of ${source}`} dialog={() => <UndoDialog source={source} />} />
    ),
  },
];

function Moves({ evacuation: { moves } }: { readonly evacuation: EvacuationRow }): JSX.Element {
  const byState = Map.groupBy(moves, ({ state }) => state);
  const counts = [...byState].map(([state, some]) => `${formatCount(some.length)} ${state}`);
  const failure = moves.find(({ error }) => error !== undefined);
  return (
    <>
      <Meter share={(byState.get("completed")?.length ?? 0) / moves.length} tone="good" /> {counts.join(", ")}
      {failure && (
        <p class="trouble">
          {failure.address}: <Advice text={failure.error?.message ?? ""} />
        </p>
      )}
    </>
  );
}

const evacuationColumns: readonly Column<EvacuationRow>[] = [
  {
    name: "Instance",
    cell: ({ source, undo }) => (
      <>
        <InstanceLink name={source} /> {undo && <span class="tag">undo</span>}
      </>
    ),
  },
  { name: "Addresses", cell: (evacuation) => <Moves evacuation={evacuation} /> },
  { name: "Started by", cell: ({ requestedBy }) => requestedBy },
  {
    name: "Actions",
    kind: "actions",
    cell: (evacuation) =>
      evacuation.phase === "moving" && (
        <Action
          label="Stop"
          of={`the evacuation of ${evacuation.source}`}
          dialog={() => <StopDialog evacuation={evacuation} />}
        />
      ),
  },
];
