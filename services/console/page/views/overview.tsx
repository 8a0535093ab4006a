/** The overview: which instances are free, and when the others will be. */
import type { ComponentChildren, JSX } from "preact";
import { counted, formatCount } from "../../../../src/core/api/units.ts";
import { isEnded } from "../../model/curve.ts";
import { type FleetInstance, instanceStates, matching } from "../../model/fleet.ts";
import type { EvacuationRow } from "../../model/tables.ts";
import { useCluster } from "../cluster.ts";
import { Action } from "../dialogs/dialog.tsx";
import { InstanceActions } from "../dialogs/instance-actions.tsx";
import { StopDialog } from "../dialogs/orders.tsx";
import { hrefWith, parameter } from "../location.ts";
import { Card, Heading, Meter, Notice, Search, sentence } from "../parts/layout.tsx";
import { AddressLink, InstanceLink, StateBadges, stateLooks } from "../parts/names.tsx";
import { DrainEnd, RemapTable } from "../parts/remap-table.tsx";
import { Findings, HealthBadge } from "../parts/status.tsx";
import { type Column, Table } from "../parts/table.tsx";

const addressesShownMax = 3;
const remapsPerPage = 5;

export function Overview(): JSX.Element {
  const { fleet, tables, notes, mayAct } = useCluster();
  const open = [...tables.remaps.values()].filter((remap) => !isEnded(remap));
  const addresses = tables.addresses.size + tables.floating.size;
  const risks = notes.status?.singleFailures.length ?? 0;
  const remarks = notes.status?.findings.filter(({ severity }) => severity === "note").length ?? 0;
  const about = (
    <>
      {notes.status?.leader && `${notes.status.leader} leads. `}
      {formatCount(addresses)} {addresses === 1 ? "address" : "addresses"}, {counted(open.length, "open remap")}.{" "}
      {risks > 0 && (
        <>
          <a href="/cluster">{counted(risks, "single point")} of failure</a>.{" "}
        </>
      )}
      {remarks > 0 && (
        <>
          <a href="/cluster">{counted(remarks, "note")}</a>.
        </>
      )}
    </>
  );
  const empty =
    fleet.length === 0 ? (
      <>
        No agent has connected yet. <code>baton nodes add NAME</code> prints the command that adds an instance.
      </>
    ) : (
      <>
        No instance matches. <a href="/">Show all instances</a>.
      </>
    );
  return (
    <>
      <Heading title="Overview" badges={<HealthBadge />} about={about} />
      <Findings />
      {fleet.length > 0 && addresses === 0 && (
        <Notice tone="plain">
          The cluster has no address yet. Add one: <code>baton addresses add ADDRESS --instance NAME</code>
        </Notice>
      )}
      <StateFilter />
      {tables.evacuations.size > 0 && (
        <Card title="Evacuations">
          <Table
            columns={evacuationColumns}
            rows={[...tables.evacuations.values()]}
            keyOf={({ id }) => id}
            empty=""
            rowsPerPage={remapsPerPage}
          />
        </Card>
      )}
      {open.length > 0 && (
        <Card title="Open remaps">
          <RemapTable remaps={open} empty="" rowsPerPage={remapsPerPage} />
        </Card>
      )}
      <Card title="Instances" aside={<Search name="q" label="Search by name, address or group" />}>
        <Table
          columns={columns.filter(({ kind }) => mayAct || kind !== "actions")}
          rows={matching(fleet, parameter("q"), parameter("state"))}
          keyOf={({ row }) => row.name}
          empty={empty}
        />
      </Card>
    </>
  );
}

function StateFilter(): JSX.Element {
  const { fleet } = useCluster();
  const all = { state: "", name: "All instances", tone: "plain" };
  return (
    <nav class="tiles" aria-label="Instances by state">
      {[all, ...instanceStates.map((state) => ({ state, ...stateLooks[state] }))].map(({ state, name, tone }) => (
        <a key={state} class={tone} href={hrefWith({ state })} aria-current={parameter("state") === state}>
          <span>{name}</span> <b>{formatCount(matching(fleet, "", state).length)}</b>
        </a>
      ))}
    </nav>
  );
}

/** Addresses that match the search come first. */
function Addresses({ instance: { holdings, row, standbyOf } }: { readonly instance: FleetInstance }): JSX.Element {
  const wanted = parameter("q").trim();
  const sorted = holdings.toSorted((a, b) => Number(b.address.includes(wanted)) - Number(a.address.includes(wanted)));
  const hidden = holdings.length - addressesShownMax;
  return (
    <span class="list">
      {holdings.length + standbyOf.length === 0 && <span class="dim">none</span>}
      {sorted.slice(0, addressesShownMax).map(({ address, part, group }) => (
        <span key={`${address} ${part}`}>
          <AddressLink address={address} /> {(part ?? group) && <span class="tag">{part ?? group}</span>}
        </span>
      ))}
      {hidden > 0 && <a href={`/instances/${row.name}`}>{formatCount(hidden)} more</a>}
      {standbyOf.length > 0 && (
        <span class="dim">
          standby of {standbyOf.length === 1 ? standbyOf[0] : `${formatCount(standbyOf.length)} addresses`}
        </span>
      )}
    </span>
  );
}

export function Connections({ instance }: { readonly instance: FleetInstance }): ComponentChildren {
  const {
    notes: { counting },
    isLive,
  } = useCluster();
  if (counting === undefined || (counting === "failed" && isLive)) return <span class="dim">not known</span>;
  const isExact = counting !== "incomplete" && !instance.row.flowsUnknown && !instance.row.flowsOnDemand;
  return `${isExact ? "" : "about "}${formatCount(instance.connections)}`;
}

/** When the instance will be free, or why it will not. */
export function FreeWhen({
  instance: { states, leaving, troubles },
}: {
  readonly instance: FleetInstance;
}): ComponentChildren {
  if (troubles[0] !== undefined) return <span class="trouble">{sentence(troubles[0])}</span>;
  if (states.includes("free")) return "now";
  if (!states.includes("serving")) return <DrainEnd remaps={leaving} />;
  return (
    <span class="dim">
      when its addresses have moved
      {leaving.length > 0 && (
        <>
          ; end of its drain: <DrainEnd remaps={leaving} />
        </>
      )}
    </span>
  );
}

const columns: readonly Column<FleetInstance>[] = [
  { name: "Instance", cell: ({ row }) => <InstanceLink name={row.name} /> },
  { name: "State", cell: (instance) => <StateBadges instance={instance} /> },
  { name: "Addresses", cell: (instance) => <Addresses instance={instance} /> },
  { name: "Connections", kind: "number", cell: (instance) => <Connections instance={instance} /> },
  { name: "Free", cell: (instance) => <FreeWhen instance={instance} /> },
  { name: "Actions", kind: "actions", cell: (instance) => <InstanceActions instance={instance} /> },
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
          {failure.address}: {failure.error?.message}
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
