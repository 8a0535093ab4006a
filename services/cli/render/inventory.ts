/** Renders addresses, instances and gateways as tables and as JSON. */

import { formatDuration } from "../../../src/core/api/duration.ts";
import { gatewaysEdge } from "../../../src/core/api/edge.ts";
import type { Json, JsonObject } from "../../../src/core/api/json.ts";
import { timeText } from "../../../src/core/api/json.ts";
import type { AddressView, FloatingAddressView, GatewayView, InstanceView } from "../../../src/core/api/views.ts";
import { table } from "./table.ts";
import { type Line, paint, type Span } from "./text.ts";

export function addressJson(view: AddressView): Json {
  return {
    address: view.address,
    instance: view.instance,
    private: view.private,
    generation: Number(view.generation),
    ...(view.edge && { edge: { ...view.edge } }),
    ...(view.remap !== undefined && { remap: view.remap }),
    ...(view.relay !== undefined && { relay: view.relay }),
    ...(view.group !== undefined && { group: view.group }),
    ...(view.standbys && { standbys: view.standbys }),
    ...(view.standbyPrefix && { standbyPrefix: view.standbyPrefix }),
    ...(view.checks && { checks: view.checks }),
    ...(view.takenBy && { takenBy: view.takenBy }),
    ...(view.onFailover && { onFailover: view.onFailover }),
    ...(view.warnings && { warnings: view.warnings }),
    ...(view.ports && { ports: view.ports.map((mapping) => ({ ...mapping })) }),
  };
}

/** Columns that appear when an address has such a setting. */
const settingTexts: Readonly<Record<string, (view: AddressView) => string>> = {
  GROUP: ({ group = "" }) => group,
  STANDBYS: ({ standbys = [] }) => standbys.join(","),
  "STANDBY PREFIX": ({ standbyPrefix = "" }) => standbyPrefix,
  CHECKS: ({ checks = [] }) => checks.join(" "),
  "ON FAILOVER": ({ onFailover }) => onFailover ?? "",
};

export function addressTable(views: readonly AddressView[]): Line[] {
  if (views.length === 0)
    return [["No public addresses. Add one: baton addresses add ADDRESS --instance NAME  (on a LAN, with --edge lan)"]];
  const hasEdges = views.some(({ edge }) => edge !== undefined);
  const edgeCell = (text: string): string[] => (hasEdges ? [text] : []);
  const settings = Object.entries(settingTexts).filter(([, text]) => views.some((view) => text(view) !== ""));
  const rows = views.flatMap((view) => [
    [
      view.address,
      ...edgeCell(view.edge?.name ?? gatewaysEdge),
      holderText(view),
      view.private,
      String(view.generation),
      ...settings.map(([, text]) => text(view)),
      view.remap === undefined ? "" : paint(view.remap, "cyan"),
    ],
    ...(view.ports ?? []).map((each) => [
      `${view.address} ${each.port}`,
      ...edgeCell(""),
      holderText(each),
      each.private,
      "",
      ...settings.map(() => ""),
      "",
    ]),
  ]);
  return table(
    [
      "ADDRESS",
      ...edgeCell("EDGE"),
      "INSTANCE",
      "PRIVATE",
      "GENERATION",
      ...settings.map(([heading]) => heading),
      "REMAP",
    ],
    rows,
    ["GENERATION"],
  );
}

function holderText({ instance, relay }: Pick<AddressView, "instance" | "relay">): string {
  return relay === undefined ? instance : `${instance} via ${relay}`;
}

export function floatingJson({ address, hosts }: FloatingAddressView): Json {
  return {
    address,
    holders: holdersOf(hosts),
    hosts: hosts.map((host) => ({ ...host, ownAddresses: [...host.ownAddresses] })),
  };
}

export function floatingTable(views: readonly FloatingAddressView[]): Line[] {
  if (views.length === 0) return [["No floating addresses. Add one on each host: baton floating init"]];
  const rows = views.map(({ address, hosts }) => [
    address,
    holdersOf(hosts).join(", ") || paint("not known", "yellow"),
    hosts
      .filter(({ connected, connectionsLeft }) => connected && connectionsLeft > 0)
      .map(({ instance, connectionsLeft }) => `${connectionsLeft} at ${instance}`)
      .join(", ") || "0",
    hosts.map(({ instance, connected }) => (connected ? instance : `${instance} (offline)`)).join(", "),
  ]);
  return table(["FLOATING ADDRESS", "HOLDER", "CONNECTIONS LEFT", "HOSTS"], rows);
}

function holdersOf(hosts: FloatingAddressView["hosts"]): string[] {
  return hosts.filter(({ connected, holds }) => connected && holds).map(({ instance }) => instance);
}

export function instanceJson(view: InstanceView): Json {
  return {
    name: view.name,
    private: [...view.privateAddresses],
    addresses: [...view.addresses],
    connected: view.connected,
    ...(view.cordoned === true && { cordoned: true }),
    ...(view.leftInOrder === true && { leftInOrder: true }),
    ...(view.lastSeenMs !== undefined && { lastSeen: timeText(view.lastSeenMs) }),
    version: view.version,
    ...troubleJson(view),
  };
}

export function instanceTable(views: readonly InstanceView[], nowMs: number): Line[] {
  if (views.length === 0) return [["No instances, because no agent has connected yet."]];
  const rows = views.map((view) => [
    view.cordoned === true ? paint(`${view.name} (${view.drained ? "drained" : "cordoned"})`, "yellow") : view.name,
    connection(view, nowMs),
    view.privateAddresses.join(" "),
    view.addresses.join(" "),
    view.version,
  ]);
  return [...table(["INSTANCE", "AGENT", "PRIVATE", "ADDRESSES", "VERSION"], rows), ...troubleLines(views)];
}

export function gatewayJson(view: GatewayView): Json {
  return {
    name: view.name,
    connected: view.connected,
    ...(view.lastSeenMs !== undefined && { lastSeen: timeText(view.lastSeenMs) }),
    version: view.version,
    current: view.current,
    ...troubleJson(view),
  };
}

export function gatewayTable(views: readonly GatewayView[], nowMs: number): Line[] {
  if (views.length === 0) return [["No gateways, because none has connected yet."]];
  const rows = views.map((view) => [
    view.name,
    connection(view, nowMs),
    view.current ? paint("current", "green") : paint("outdated", "yellow"),
    view.version,
  ]);
  return [...table(["GATEWAY", "STATE", "TABLE", "VERSION"], rows), ...troubleLines(views)];
}

type Troubled = Pick<InstanceView, "name" | "heldBack" | "heldBackCause" | "troubles" | "troubleCauses">;

function troubleJson({ heldBack, heldBackCause, troubles = [], troubleCauses = [] }: Troubled): JsonObject {
  return {
    ...(heldBack !== undefined && { heldBack, heldBackCause: heldBackCause ?? "other" }),
    ...(troubles.length > 0 && { troubles: [...troubles], troubleCauses: [...troubleCauses] }),
  };
}

/** Explains below the table why nodes are held back, and what an operator should fix. */
function troubleLines(views: readonly Troubled[]): Line[] {
  const lines = views.flatMap(({ name, heldBack, troubles = [] }): Line[] => [
    ...(heldBack === undefined
      ? []
      : [[paint(`${name} is held back and receives no state from the coordinators: ${heldBack}`, "red")]]),
    ...troubles.map((trouble) => [paint(`${name}: ${trouble}`, "yellow")]),
  ]);
  return lines.length === 0 ? [] : [[""], ...lines];
}

function connection(
  view: { readonly connected: boolean; readonly lastSeenMs?: number; readonly heldBack?: string },
  nowMs: number,
): Span {
  if (view.heldBack !== undefined) return paint("held back", "red");
  if (view.connected) return paint("connected", "green");
  if (view.lastSeenMs === undefined) return paint("never seen", "red");
  return paint(`offline for ${formatDuration(Math.max(0, nowMs - view.lastSeenMs))}`, "red");
}
