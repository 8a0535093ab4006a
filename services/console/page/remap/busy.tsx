/** Who keeps the source busy: its remaining connections by port, client network and age. */
import type { JSX } from "preact";
import { formatCount } from "../../../../src/core/api/units.ts";
import type { RemapRow } from "../../model/tables.ts";
import { Card, Empty, Meter } from "../parts/layout.tsx";

const groupings = { ports: "By port", networks: "By client network", ages: "By age" } as const;
const groupsShownMax = 5;

export function Busy({
  remap: { address, source, busy, flows, flowsUnknown, phase },
}: {
  readonly remap: RemapRow;
}): JSX.Element {
  const connections = `/addresses/${address}`;
  const isDrained = phase === "finalizing" || (phase === "draining" && flows.remaining === 0 && !flowsUnknown);
  return (
    <Card title={`Who keeps ${source} busy`} aside={<a href={connections}>All connections</a>}>
      {busy === undefined ? (
        <Empty>{isDrained ? "Nobody: no old connection is left." : `${source} reports this during the drain.`}</Empty>
      ) : (
        <div class="groups">
          {(Object.keys(groupings) as (keyof typeof groupings)[]).map((key) => (
            <div key={key}>
              <h3>{groupings[key]}</h3>
              <ul>
                {busy[key].slice(0, groupsShownMax).map(({ name, flows: count }) => (
                  <li key={name}>
                    {key === "networks" ? (
                      <a href={`${connections}?client=${encodeURIComponent(name)}`}>{name}</a>
                    ) : (
                      <span>{name}</span>
                    )}{" "}
                    <b>{formatCount(count)}</b>
                    <Meter share={count / flows.remaining} tone="warn" />
                  </li>
                ))}
              </ul>
            </div>
          ))}
        </div>
      )}
    </Card>
  );
}
