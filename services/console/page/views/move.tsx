/** One move of a floating address: live while this host drains, and as a report afterwards. */

import type { JSX } from "preact";
import { formatDuration } from "../../../../src/core/api/duration.ts";
import { counted, formatCount } from "../../../../src/core/api/units.ts";
import { curveOfMove } from "../../model/curve.ts";
import { endedFacts } from "../../model/ended-facts.ts";
import type { MoveRow } from "../../model/tables.ts";
import { verdictOfMove } from "../../model/verdict.ts";
import { useCluster } from "../cluster.ts";
import { Command } from "../parts/command.tsx";
import { Card, Empty, Facts, Heading, Notice } from "../parts/layout.tsx";
import { MoveBadge } from "../parts/move-table.tsx";
import { AddressLink, SourceToTarget } from "../parts/names.tsx";
import { DrainEnd } from "../parts/remap-table.tsx";
import { Findings } from "../parts/status.tsx";
import { Absolute, Relative } from "../parts/time.tsx";
import { Busy } from "../remap/busy.tsx";
import { Curves } from "../remap/chart.tsx";
import { MoveDiagram } from "../remap/diagram.tsx";

interface Props {
  readonly move: MoveRow;
}

export function MoveView({ name: id }: { readonly name: string }): JSX.Element {
  const { tables, notes } = useCluster();
  const move = tables.moves.get(id);
  if (move === undefined)
    return (
      <>
        <Heading title="There is no such move" />
        <Empty>
          The <a href="/moves">history</a> lists the moves.
        </Empty>
      </>
    );
  const { address, source = "", atMs, endedAtMs, remaining } = move;
  const [isOpen, [tone, verdict]] = [move.state === "draining", verdictOfMove(move)];
  const curve = curveOfMove(move, notes.link?.confirmedAtMs ?? atMs);
  return (
    <>
      <Heading
        title={`Move of ${address}`}
        badges={
          <span role="status">
            <MoveBadge move={move} />
          </span>
        }
        about={
          <>
            <AddressLink address={address} /> from <SourceToTarget remap={move} />, <Relative atMs={atMs} />
          </>
        }
      />
      {isOpen ? (
        <Findings />
      ) : (
        <Notice tone={tone}>
          <strong>{verdict}</strong>
        </Notice>
      )}
      {isOpen && (
        <Card title="Where the packets go">
          <MoveDiagram move={move} />
        </Card>
      )}
      {curve.length > 0 && (
        <Card title="Connections over time">
          <Curves
            curve={curve}
            source={source}
            phaseAtMs={{ draining: atMs, ...(endedAtMs && { completed: endedAtMs }) }}
          />
        </Card>
      )}
      {isOpen && (
        <div class="pair">
          <Waits move={move} />
          <Busy of={{ ...move, source }} remaining={remaining} />
        </div>
      )}
      <Card title={isOpen ? "Figures" : "Report"}>
        <Figures move={move} />
      </Card>
    </>
  );
}

function Waits({ move }: Props): JSX.Element {
  return (
    <Card title="What it waits for">
      <ul class="waits">
        <li>
          It waits for <strong>{move.source}</strong> to finish {counted(move.remaining, "connection")}.
        </li>
        <li>
          To reset what is left after five minutes:{" "}
          <Command text={`baton floating wait ${move.address} --deadline 5m --on-deadline cut`} />
        </li>
      </ul>
      <Facts of={{ End: <DrainEnd remaps={[move]} /> }} />
    </Card>
  );
}

function Figures({ move }: Props): JSX.Element {
  const { state, survived, atMs, endedAtMs } = move;
  const ofDrain = {
    "Open at the move": formatCount(move.connections),
    [`Old, open at ${move.source}`]: state === "draining" && formatCount(move.remaining),
    "Survived the move": survived === undefined ? "unknown" : formatCount(survived),
    ...endedFacts(move),
    Cut: formatCount(move.cut),
    Lost: move.lost > 0 && formatCount(move.lost),
  };
  const facts = {
    "Given up": formatCount(move.letGo),
    Started: <Absolute atMs={atMs} />,
    Duration: endedAtMs !== undefined && formatDuration(Math.max(0, endedAtMs - atMs)),
  };
  return <Facts of={{ ...(state !== "arrived" && state !== "unplanned" && ofDrain), ...facts }} />;
}
