/** The remaps that the leader remembers, open and ended, or the moves that a host without a cluster has seen. */

import type { JSX } from "preact";
import { endWord } from "../../../../src/core/api/report.ts";
import { isNoOlder } from "../../model/curve.ts";
import type { RemapRow } from "../../model/tables.ts";
import { useCall, useCluster } from "../cluster.ts";
import { parameter } from "../location.ts";
import { Command } from "../parts/command.tsx";
import { Answered, Card, Heading, Search } from "../parts/layout.tsx";
import { MoveTable, useMoves } from "../parts/move-table.tsx";
import { RemapTable } from "../parts/remap-table.tsx";
import type { Answer } from "../server.ts";

/** The server's patches bring what happens in between. */
const historyEveryMs = 120_000;

/** Of one address, or of all if it is empty. */
export function useHistory(address: string): Answer<readonly RemapRow[]> | undefined {
  const { tables, source } = useCluster();
  const { answer } = useCall("history", source === "cluster" ? { address } : undefined, historyEveryMs);
  if (answer?.value === undefined) return answer;
  const byId = new Map(answer.value.map((remap) => [remap.id, remap]));
  for (const remap of tables.remaps.values())
    if ((address === "" || address === remap.address) && isNoOlder(remap, byId.get(remap.id) ?? remap))
      byId.set(remap.id, remap);
  return { value: [...byId.values()] };
}

export function HistoryView(): JSX.Element {
  const wanted = parameter("q").trim();
  const matches = ({ id, address, source, target, requestedBy, ...rest }: RemapRow): boolean =>
    [id, address, source, target, requestedBy, endWord(rest) ?? rest.phase].some((text) => text.includes(wanted));
  const empty = wanted ? (
    <>
      No remap matches. <a href="/remaps">Show all remaps</a>.
    </>
  ) : (
    <>
      No address has moved yet. Choose one in the <a href="/">overview</a>, or run{" "}
      <Command text="baton remap ADDRESS --to INSTANCE" />.
    </>
  );
  return (
    <>
      <Heading title="History" about="The newest 1,000 remaps. Choose one to see its curve and its report." />
      <Card title="Remaps" aside={<Search name="q" label="Search by address, instance or user" />}>
        <Answered answer={useHistory("")} what="the history">
          {(remaps) => <RemapTable remaps={remaps.filter(matches)} empty={empty} />}
        </Answered>
      </Card>
    </>
  );
}

export function MoveHistoryView(): JSX.Element {
  const wanted = parameter("q").trim().toLowerCase();
  const moves = useMoves(({ address, source, target, state }) =>
    [address, source, target, state].some((text) => text?.toLowerCase().includes(wanted)),
  );
  const empty = wanted ? (
    <>
      No move matches. <a href="/moves">Show all moves</a>.
    </>
  ) : (
    <>
      This host has seen no move yet. To start one, run <Command text="baton drain" /> at the holder.
    </>
  );
  return (
    <>
      <Heading title="History" about="The moves from and to this host. Choose one to see its report." />
      <Card title="Moves" aside={<Search name="q" label="Search by address, host or state" />}>
        <MoveTable rows={moves} empty={empty} />
      </Card>
    </>
  );
}
