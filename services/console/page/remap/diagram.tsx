/** The clients, the new host and the old host as boxes, with lines as wide as the number of connections that take them. */

import type { JSX } from "preact";
import { counted, formatBytes, formatCount } from "../../../../src/core/api/units.ts";
import { hasFlipped } from "../../model/fleet.ts";
import type { MoveRow, Owners, RemapRow } from "../../model/tables.ts";
import { type Load, type Traffic, trafficOf } from "../../model/traffic.ts";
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
  const traffic = trafficOf(remap, owners);
  const isCounted = hasFlipped(remap) ? !remap.flowsUnknown : owners !== undefined || traffic.old > 0;
  const carried = remap.followed.bytes > 0 ? `, ${formatBytes(remap.followed.bytes)} so far` : "";
  const texts = {
    edge: `network: ${edge}`,
    target: `${counted(traffic.fresh, "new connection")} so far`,
    channel: remap.channel && `${remap.channel.kind} channel${carried}`,
    source: isCounted ? `${counted(traffic.old, "old connection")} open` : "old connections unknown",
    emptyLine: isCounted ? "no connections" : "not counted",
  };
  return (
    <Picture
      of={remap}
      traffic={traffic}
      atSwitch={remap.flows.atSwitch}
      texts={texts}
      isSteered={remap.policy.steer === "source"}
    />
  );
}

/** The packets pass the present holder, which may no longer be the target of the move. */
export function MoveDiagram({ move }: { readonly move: MoveRow }): JSX.Element {
  const { floating, instances } = useCluster().tables;
  const target = floating.get(move.address)?.hosts.find(({ holds }) => holds)?.instance;
  const channel = instances.get(target ?? "")?.peer?.channel;
  const load = { old: move.remaining, fresh: 0 };
  const texts = {
    edge: "floating address",
    target: target === undefined ? "no peer has reported" : "gets the new connections",
    channel: channel && `${channel} channel`,
    source: `${counted(move.remaining, "old connection")} open`,
    emptyLine: "no connections",
  };
  const traffic = { ...load, ...(target !== undefined && { toTarget: load, channel: load }) };
  return (
    <Picture of={{ ...move, target }} traffic={traffic} atSwitch={move.connections} texts={texts} isSteered={false} />
  );
}

interface PictureProps {
  readonly of: Pick<MoveRow, "address" | "source" | "target">;
  readonly traffic: Traffic;
  readonly atSwitch: number;
  readonly texts: Readonly<Record<"edge" | "target" | "channel" | "source" | "emptyLine", string | undefined>>;
  readonly isSteered: boolean;
}

function Picture({ of, traffic, atSwitch, texts, isSteered }: PictureProps): JSX.Element {
  const { old, fresh, toTarget, toSource, channel } = traffic;
  const widthOf = (count: number): string =>
    `${count === 0 ? 0 : Math.max(widthMinPx, Math.round((widthMaxPx * count) / Math.max(old + fresh, atSwitch)))}px`;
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
            {loadText(load) || texts.emptyLine}
          </>
        )}
        {note && <small class="dim">{note}</small>}
      </span>
    </div>
  );
  return (
    <div class={`diagram ${isSteered ? "steered" : ""}`}>
      <div class="box edge">
        <small>Clients of</small>
        <span class="mono">{of.address}</span>
        <span>{texts.edge}</span>
      </div>
      {line("to-target", "From the clients to the new host", toTarget)}
      <div class="box target">
        <small>New host</small>
        <InstanceLink name={of.target} />
        <span>{texts.target}</span>
      </div>
      {line("channel", "Through the channel", channel, texts.channel)}
      <div class="box source">
        <small>Old host</small>
        <InstanceLink name={of.source} />
        <span>{texts.source}</span>
      </div>
      {toSource && line("to-source", "From the clients to the old host", toSource)}
    </div>
  );
}

function loadText({ old, fresh }: Load): string {
  const parts = [...(fresh > 0 ? [`${formatCount(fresh)} new`] : []), ...(old > 0 ? [`${formatCount(old)} old`] : [])];
  return parts.join(", ");
}
