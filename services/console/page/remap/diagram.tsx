/** Edge, target and source as boxes, with lines as wide as the number of connections that take them. */
import type { JSX } from "preact";
import { counted, formatBytes, formatCount } from "../../../../src/core/api/units.ts";
import type { Owners, RemapRow } from "../../model/tables.ts";
import { type Load, trafficOf } from "../../model/traffic.ts";
import { useCluster } from "../cluster.ts";
import { InstanceLink } from "../parts/names.tsx";

const widthMaxPx = 36;
const widthMinPx = 2;

export function Diagram({
  remap,
  owners,
}: {
  readonly remap: RemapRow;
  readonly owners: Owners | undefined;
}): JSX.Element {
  const edge = useCluster().tables.addresses.get(remap.address)?.edge?.name ?? "gateways";
  const { old, fresh, toTarget, toSource, channel } = trafficOf(remap, owners);
  const widthOf = (count: number): string =>
    `${count === 0 ? 0 : Math.max(widthMinPx, Math.round((widthMaxPx * count) / Math.max(old + fresh, remap.flows.atSwitch)))}px`;
  const line = (name: string, label: string, load: Load | undefined, note = ""): JSX.Element => (
    <div
      class={`line ${name} ${load === undefined ? "unused" : ""}`}
      style={{ "--old": widthOf(load?.old ?? 0), "--fresh": widthOf(load?.fresh ?? 0) }}
    >
      <span class="bands">
        <i class="fresh" />
        <i class="old" />
      </span>
      <span class="line-text">
        {load && (
          <>
            <span class="unseen">{label}: </span>
            {loadText(load)}
          </>
        )}
        {note && <small class="dim">{note}</small>}
      </span>
    </div>
  );
  const carried = remap.followed.bytes > 0 ? `, ${formatBytes(remap.followed.bytes)} so far` : "";
  const isSteered = remap.policy.steer === "source";
  return (
    <div class={`diagram ${isSteered ? "steered" : ""}`}>
      <div class="box edge">
        <small>Edge</small>
        <span class="name">{edge}</span>
        <span class="mono dim">{remap.address}</span>
      </div>
      {line("to-target", "From the edge to the target", toTarget)}
      <div class="box target">
        <small>Target</small>
        <InstanceLink name={remap.target} />
        <span>{counted(fresh, "new connection")}</span>
      </div>
      {line("channel", "Through the channel", channel, remap.channel && `${remap.channel.kind} channel${carried}`)}
      <div class="box source">
        <small>Source</small>
        <InstanceLink name={remap.source} />
        <span>{remap.flowsUnknown ? "old connections unknown" : counted(old, "old connection")}</span>
      </div>
      {toSource && line("to-source", "From the edge to the source", toSource)}
    </div>
  );
}

function loadText({ old, fresh }: Load): string {
  const parts = [...(fresh > 0 ? [`${formatCount(fresh)} new`] : []), ...(old > 0 ? [`${formatCount(old)} old`] : [])];
  return parts.join(" + ") || "no connections";
}
