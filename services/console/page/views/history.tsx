/** The remaps that the leader remembers, open and ended. */

import type { JSX } from "preact";
import { endWord } from "../../../../src/core/api/report.ts";
import { isNoOlder } from "../../model/curve.ts";
import type { RemapRow } from "../../model/tables.ts";
import { useCall, useCluster } from "../cluster.ts";
import { parameter } from "../location.ts";
import { Answered, Card, Heading, Search } from "../parts/layout.tsx";
import { RemapTable } from "../parts/remap-table.tsx";
import type { Answer } from "../server.ts";

/** The server's patches bring what happens in between. */
const historyEveryMs = 120_000;

/** Of one address, or of all if it is empty. */
export function useHistory(address: string): Answer<readonly RemapRow[]> | undefined {
  const { remaps } = useCluster().tables;
  const { answer } = useCall("history", { address }, historyEveryMs);
  if (answer?.value === undefined) return answer;
  const byId = new Map(answer.value.map((remap) => [remap.id, remap]));
  for (const remap of remaps.values())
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
      <code>baton remap ADDRESS --to INSTANCE</code>.
    </>
  );
  return (
    <>
      <Heading title="History" about="The newest 1,000 remaps. Choose one to see its curve and its report." />
      <Card title="Remaps" aside={<Search name="q" label="Search by address, instance or person" />}>
        <Answered answer={useHistory("")} what="the history">
          {(remaps) => <RemapTable remaps={remaps.filter(matches)} empty={empty} />}
        </Answered>
      </Card>
    </>
  );
}
