/** A list of moves of floating addresses. */
import type { ComponentChildren, JSX } from "preact";
import { formatDuration } from "../../../../src/core/api/duration.ts";
import { formatCount } from "../../../../src/core/api/units.ts";
import type { MoveRow } from "../../model/tables.ts";
import { verdictOfMove } from "../../model/verdict.ts";
import { useCluster } from "../cluster.ts";
import { Badge, Card, Meter } from "./layout.tsx";
import { SourceToTarget } from "./names.tsx";
import { DrainEnd } from "./remap-table.tsx";
import { type Column, Table, type TableProps } from "./table.tsx";
import { Relative } from "./time.tsx";

/** Newest first. */
export function useMoves(matches: (move: MoveRow) => boolean): readonly MoveRow[] {
  return [...useCluster().tables.moves.values()].filter(matches).sort((a, b) => b.atMs - a.atMs);
}

export function MoveBadge({ move }: { readonly move: MoveRow }): JSX.Element {
  return <Badge tone={verdictOfMove(move)[0]}>{move.state}</Badge>;
}

function oldConnections({
  state,
  connections,
  remaining,
  survived,
  cut,
  letGo,
  lost,
  interrupted = 0,
}: MoveRow): ComponentChildren {
  const broken = Object.entries({ cut, "given up": letGo, lost, interrupted })
    .flatMap(([word, count]) => (count > 0 ? `, ${formatCount(count)} ${word}` : []))
    .join("");
  if (state === "draining")
    return (
      <>
        <Meter share={remaining / connections} tone="warn" /> {formatCount(remaining)} of {formatCount(connections)}{" "}
        open{broken}
      </>
    );
  if (survived !== undefined) return `${formatCount(survived)} survived${broken}`;
  return (
    <>
      <span class="dim">{state === "arrived" ? "see the old holder" : "not known"}</span>
      {broken}
    </>
  );
}

function end(move: MoveRow): ComponentChildren {
  if (move.state === "draining") return <DrainEnd remaps={[move]} />;
  return move.endedAtMs !== undefined && `after ${formatDuration(Math.max(0, move.endedAtMs - move.atMs))}`;
}

const columns: readonly Column<MoveRow>[] = [
  {
    name: "Address",
    cell: ({ id, address }) => (
      <a class="mono" href={`/moves/${id}`}>
        {address}
      </a>
    ),
  },
  { name: "Move", cell: (move) => <SourceToTarget remap={move} /> },
  { name: "State", cell: (move) => <MoveBadge move={move} /> },
  { name: "Old connections", cell: oldConnections },
  { name: "Started", cell: ({ atMs }) => <Relative atMs={atMs} /> },
  { name: "End", cell: end },
];

export function MoveTable(props: Omit<TableProps<MoveRow>, "columns" | "keyOf">): JSX.Element {
  return <Table {...props} columns={columns} keyOf={({ id }) => id} />;
}

/** Nothing if no move matches. */
export function MovesCard(props: { readonly title: string; matches(move: MoveRow): boolean }): ComponentChildren {
  const rows = useMoves(props.matches);
  return (
    rows.length > 0 && (
      <Card title={props.title}>
        <MoveTable rows={rows} empty="" rowsPerPage={5} />
      </Card>
    )
  );
}
