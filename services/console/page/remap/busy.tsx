/** Who keeps the source busy: its remaining connections by port, client network and age. */
import type { JSX } from "preact";
import { counted, formatCount } from "../../../../src/core/api/units.ts";
import type { RemapRow } from "../../model/tables.ts";
import { Card, Empty, Meter } from "../parts/layout.tsx";

const groupings = { ports: "By port", networks: "By client network", ages: "By age" } as const;
const groupsShownMax = 5;

interface Props {
  readonly of: Pick<RemapRow, "address" | "source" | "busy">;
  /** Undefined: the source has not counted. */
  readonly remaining: number | undefined;
}

export function Busy({ of: { address, source, busy }, remaining }: Props): JSX.Element {
  const connections = `/addresses/${address}`;
  // Every connection has an age, whereas the other lists may be cut off.
  const listed = busy?.ages.reduce((sum, { flows }) => sum + flows, 0) || (remaining ?? 0);
  return (
    <Card title={`Who keeps ${source} busy`} aside={<a href={connections}>All connections</a>}>
      {busy === undefined ? (
        <Empty>{remaining === 0 ? "Nobody: no old connection is left." : `${source} has not reported this yet.`}</Empty>
      ) : (
        <div class="groups">
          {(Object.keys(groupings) as (keyof typeof groupings)[])
            .filter((key) => busy[key].length > 0)
            .map((key) => (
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
                      <Meter share={count / listed} tone="warn" />
                    </li>
                  ))}
                </ul>
              </div>
            ))}
          {listed !== remaining && (
            <small class="dim">From its last listing, which had {counted(listed, "connection")}.</small>
          )}
        </div>
      )}
    </Card>
  );
}
