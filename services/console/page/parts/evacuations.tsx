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
import { Card, Meter, Notice } from "./layout.tsx";
import { type Column, Table } from "./table.tsx";
import { Relative } from "./time.tsx";

/** The list is also read whenever an evacuation changes its phase. */
const evacuatedEveryMs = 30_000;

/** For an instance's row. The table of remaps shows the moves that have started, so this shows only what it lacks. */
export function EvacuationProgress({ source }: { readonly source: string }): JSX.Element {
  const failure = useCluster().notes.failedRuns?.[source];
  return (
    <>
      <OpenEvacuations source={source} />
      {failure !== undefined && (
        <div role="alert">
          <Notice tone="bad">
            <Advice text={failure} />
          </Notice>
        </div>
      )}
    </>
  );
}

function OpenEvacuations({ source }: { readonly source: string }): ComponentChildren {
  return [...useCluster().tables.evacuations.values()]
    .filter((one) => one.source === source && (one.phase === "moving" || one.moves.some(({ error }) => error)))
    .map((evacuation) => (
      <div key={evacuation.id}>
        <Moves evacuation={evacuation} /> {evacuation.undo && <span class="tag">moving back</span>}{" "}
        {evacuation.phase === "moving" && (
          <Action
            label="Stop"
            of={`the evacuation of ${source}`}
            dialog={() => <StopDialog evacuation={evacuation} />}
          />
        )}
      </div>
    ));
}

/** The addresses that an undo would bring back to the instance. */
export function MovedAway({ name }: { readonly name: string }): ComponentChildren {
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
    .filter(({ source, addresses }) => source === name && addresses.length > 0);
  return (
    rows.length > 0 && (
      <Card title="Moved away">
        <Table columns={evacuatedColumns} rows={rows} keyOf={({ source }) => source} empty="" />
      </Card>
    )
  );
}

const evacuatedColumns: readonly Column<OutputOf<"evacuated">[number]>[] = [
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
