/** The overview: which instances are free, and when the others will be. */

import type { ComponentChildren, JSX } from "preact";
import { counted, formatCount } from "../../../../src/core/api/units.ts";
import { countText } from "../../model/count.ts";
import { isEnded } from "../../model/curve.ts";
import { type FleetInstance, matching } from "../../model/fleet.ts";
import type { RemapRow, Session } from "../../model/tables.ts";
import { useCluster } from "../cluster.ts";
import { AddHost } from "../dialogs/host.tsx";
import { InstanceActions } from "../dialogs/instance-actions.tsx";
import { hrefWith, parameter } from "../location.ts";
import { Advice, Command } from "../parts/command.tsx";
import { EvacuationProgress } from "../parts/evacuations.tsx";
import { Card, Heading, Notice, Search, sentence } from "../parts/layout.tsx";
import { MovesCard, useMoves } from "../parts/move-table.tsx";
import { AddressLink, InstanceLink, StateBadges, stateLooks } from "../parts/names.tsx";
import { DrainEnd, RemapTable } from "../parts/remap-table.tsx";
import { Findings, HealthBadge } from "../parts/status.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Relative } from "../parts/time.tsx";
import { Diagram, MoveDiagram } from "../remap/diagram.tsx";

const addressesShownMax = 3;
/** The age of older data is shown. */
const currentMs = 3_000;
const remapsPerPage = 5;
/** Up to this many instances need no tiles and no search. The overview draws their drains instead. */
const fewInstancesMax = 2;
const diagramsMax = 2;

export function Overview(): JSX.Element {
  const { fleet, tables, source, wording, mayAct } = useCluster();
  const open = [...tables.remaps.values()].filter((remap) => !isEnded(remap));
  const addresses = tables.addresses.size + tables.floating.size;
  const name: Column<FleetInstance> = { name: wording.instance, cell: ({ row }) => <InstanceLink name={row.name} /> };
  const note: Column<FleetInstance> = { name: "Note", cell: (instance) => noteOf(instance, source) };
  const hasNotes = fleet.some((instance) => noteOf(instance, source) !== undefined);
  const isFew = fleet.length <= fewInstancesMax && parameter("q") === "" && parameter("state") === "";
  const empty =
    fleet.length === 0 ? (
      <>
        No agent has connected yet. <Command text="baton nodes add NAME" /> prints the command that adds an instance.
      </>
    ) : (
      <>
        Nothing matches. <a href="/">Show all {wording.instances.toLowerCase()}</a>.
      </>
    );
  return (
    <>
      <Heading
        title="Overview"
        badges={<HealthBadge />}
        about={source === "pair" ? <AboutPair /> : <AboutCluster addresses={addresses} open={open.length} />}
      >
        <AddHost />
      </Heading>
      <Findings withNotes={source === "pair"} />
      {fleet.length > 0 && addresses === 0 && (
        <Notice tone="plain">
          There is no <a href="/addresses">address</a> yet. Add one: <Command text={wording.addAddress("ADDRESS")} />
        </Notice>
      )}
      {isFew ? <Diagrams remaps={open} /> : <StateFilter />}
      <MovesCard title="Open drains" matches={({ state }) => state === "draining"} />
      {open.length > 0 && (
        <Card title="Open remaps">
          <RemapTable remaps={open} empty="" rowsPerPage={remapsPerPage} />
        </Card>
      )}
      <Card title={wording.instances} aside={!isFew && <Search name="q" label="Search by name, address or group" />}>
        <Table
          columns={[name, ...columns, ...(hasNotes ? [note] : []), ...(mayAct ? [actions] : [])]}
          rows={matching(fleet, parameter("q"), parameter("state"))}
          keyOf={({ row }) => row.name}
          empty={empty}
        />
      </Card>
    </>
  );
}

function AboutCluster({ addresses, open }: { readonly addresses: number; readonly open: number }): JSX.Element {
  const { notes } = useCluster();
  const risks = notes.status?.singleFailures.length ?? 0;
  const remarks = notes.status?.findings.filter(({ severity }) => severity === "note").length ?? 0;
  return (
    <>
      {notes.status?.leader && `${notes.status.leader} leads. `}
      {formatCount(addresses)} {addresses === 1 ? "address" : "addresses"}, {counted(open, "open remap")}.{" "}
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
}

function AboutPair(): JSX.Element {
  const { fleet, notes, nowMs } = useCluster();
  const readAtMs = notes.link?.confirmedAtMs ?? nowMs;
  const own = fleet.find(({ row }) => row.peer === undefined);
  return (
    <>
      This host is {own?.row.name}, with {counted(fleet.length - 1, "peer")} and no cluster.
      {nowMs - readAtMs > currentMs && (
        <>
          {" "}
          It was last read <Relative atMs={readAtMs} />.
        </>
      )}
    </>
  );
}

function Diagrams({ remaps }: { readonly remaps: readonly RemapRow[] }): ComponentChildren {
  const { connections } = useCluster().tables;
  const moves = useMoves(({ state }) => state === "draining");
  const diagrams = [
    ...remaps.map((remap) => <Diagram key={remap.id} remap={remap} owners={connections.get(remap.address)} />),
    ...moves.map((move) => <MoveDiagram key={move.id} move={move} />),
  ];
  return diagrams.length > 0 && <Card title="Where the packets go">{diagrams.slice(0, diagramsMax)}</Card>;
}

function StateFilter(): JSX.Element {
  const { fleet, wording } = useCluster();
  const all = { state: "", name: `All ${wording.instances.toLowerCase()}`, tone: "plain" };
  return (
    <nav class="tiles" aria-label={`${wording.instances} by state`}>
      {[all, ...wording.states.map((state) => ({ state, ...stateLooks[state] }))].map(({ state, name, tone }) => (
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

/** `count`: those of one address. Default: all of the instance. */
export function Connections({
  instance,
  count,
}: {
  readonly instance: FleetInstance;
  readonly count?: number;
}): ComponentChildren {
  const {
    notes: { counting },
    counts,
    isLive,
  } = useCluster();
  if (instance.row.peer) return <span class="dim">not known here</span>;
  if (counting === undefined || (counting === "failed" && isLive)) return <span class="dim">not known</span>;
  const text = countText(count ?? counts.get(instance.row.name) ?? 0, [instance.row], counting !== "incomplete");
  return text ?? <span class="dim">not known</span>;
}

/** When the instance will be free. */
export function FreeWhen({
  instance: { row, states, leaving, holdings, troubles },
}: {
  readonly instance: FleetInstance;
}): ComponentChildren {
  const moves = useMoves((move) => move.state === "draining" && move.source === row.name && move.remaining > 0);
  if (troubles.length > 0) return <span class="dim">not known</span>;
  if (states.includes("free")) return "now";
  if (states.includes("needed")) return "not yet";
  if (!states.includes("serving")) {
    if (row.peer) return <span class="dim">not known here</span>;
    // Each holding is a floating address that has left. Only one with an open move has an estimate.
    return holdings.length > moves.length ? "when its clients have left" : <DrainEnd remaps={[...leaving, ...moves]} />;
  }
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

/** What is wrong with the instance, or what to know before it goes off, or else the command that frees a host of a pair. */
export function noteOf(
  { row, states, troubles, risks, verdict }: FleetInstance,
  source: Session["source"],
): JSX.Element | undefined {
  if (troubles[0] !== undefined)
    return (
      <span class="trouble">
        <Advice text={sentence(troubles[0])} />
      </span>
    );
  const reason = states.includes("needed") ? verdict.reasons[0]?.text : undefined;
  const remarks = [
    ...(reason === undefined ? [] : [`Don't switch it off: ${reason}.`]),
    ...(states.includes("free") ? verdict.notices : []),
    ...risks.slice(0, 1).map(sentence),
  ];
  if (remarks.length > 0) return <Advice text={remarks.join(" ")} />;
  if (source === "pair" && states.includes("serving"))
    return (
      <span class="dim">
        To free it{row.peer && ", run there"}: <Command text="baton drain" />
      </span>
    );
  if (row.peer)
    return (
      <span class="dim">
        Ask there: <Command text="baton floating wait" />
      </span>
    );
  return undefined;
}

const columns: readonly Column<FleetInstance>[] = [
  {
    name: "State",
    cell: (instance) => (
      <>
        <StateBadges instance={instance} />
        <EvacuationProgress source={instance.row.name} />
      </>
    ),
  },
  { name: "Addresses", cell: (instance) => <Addresses instance={instance} /> },
  { name: "Connections", kind: "number", cell: (instance) => <Connections instance={instance} /> },
  { name: "Free", cell: (instance) => <FreeWhen instance={instance} /> },
];

const actions: Column<FleetInstance> = {
  name: "Actions",
  kind: "actions",
  cell: (instance) => <InstanceActions instance={instance} />,
};
