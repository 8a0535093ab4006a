/** Renders the table of hosts of `baton status`, within a number of rows and columns. */
import { type HostRow, type HostState, hostStates } from "../../../src/core/status/hosts.ts";
import { count } from "../../../src/core/status/words.ts";
import { table } from "./table.ts";
import { type Line, type Paint, paint, type Span, textOf } from "./text.ts";

const statePaint: Readonly<Record<HostState, Paint>> = {
  down: "red",
  "partly-down": "red",
  "held-back": "red",
  trouble: "yellow",
  "not-ready": "yellow",
  needed: "yellow",
  draining: "yellow",
  drained: "cyan",
  cordoned: "cyan",
  up: "green",
};

const gapColumns = 2;
const nameColumnsMin = 12;
/** Enough for "1000 addresses", and for every IPv4 address. */
const addressColumnsMin = 15;

export function hostTable(hosts: readonly HostRow[], columns: number, rowsMax: number): Line[] {
  if (hosts.length === 0) return [];
  const chosen = new Set(hosts.length <= rowsMax + 1 ? hosts : hosts.toSorted(byImportance).slice(0, rowsMax));
  const shown = hosts.filter((host) => chosen.has(host));
  const hasVersions = shown.some(({ versions }) => versions.length > 0);
  const titles = ["ROLES", "STATE", ...(hasVersions ? ["VERSION"] : [])];
  const middles = shown.map(({ roles, states, versions }): Span[] => [
    roles.join(","),
    paint(states.join(","), statePaint[states[0] ?? "up"]),
    ...(hasVersions ? [versions.join(",")] : []),
  ]);
  const widths = titles.map((title, at) =>
    Math.max(title.length, ...middles.map((row) => textOf(row[at] ?? "").length)),
  );
  const room = widths.reduce((left, width) => left - width - gapColumns, columns - gapColumns);
  const names = shown.map((host) => shortened(nameOf(host), Math.max(nameColumnsMin, room - addressColumnsMin)));
  const addressColumns = room - Math.max("HOST".length, ...names.map(({ length }) => length));
  const rows = shown.map(({ addresses }, at) => [
    names[at] ?? "",
    ...(middles[at] ?? []),
    addresses === undefined ? "not known" : addressCell(addresses, addressColumns),
  ]);
  return [...table(["HOST", ...titles, "ADDRESSES"], rows), ...leftOut(hosts.filter((host) => !chosen.has(host)))];
}

/** Hosts that are not simply up come first, then those of the control plane, and then those with most addresses. */
function byImportance(a: HostRow, b: HostRow): number {
  const gravity = ({ states }: HostRow): number => hostStates.indexOf(states[0] ?? "up");
  const onlyServes = ({ roles }: HostRow): number => Number(roles.every((role) => ["agent", "tracker"].includes(role)));
  const held = ({ addresses = [] }: HostRow): number => addresses.length;
  return gravity(a) - gravity(b) || onlyServes(a) - onlyServes(b) || held(b) - held(a);
}

function nameOf({ name, instances }: HostRow): string {
  return instances === undefined ? name : `${name} (${instances.join(",")})`;
}

/** The names of a fleet differ at their start or at their end. */
function shortened(name: string, columns: number): string {
  if (name.length <= columns) return name;
  const end = Math.floor((columns - 1) / 2);
  return `${name.slice(0, columns - 1 - end)}…${name.slice(-end)}`;
}

/** A part of an address would read as another address, so each is shown whole or not at all. */
function addressCell(addresses: readonly string[], columns: number): string {
  if (addresses.length === 0) return "-";
  for (let shown = Math.min(addresses.length, columns); shown > 0; shown--) {
    const more = shown < addresses.length ? [`+${addresses.length - shown}`] : [];
    const text = [...addresses.slice(0, shown), ...more].join(" ");
    if (text.length <= columns) return text;
  }
  return count(addresses.length, "address", "addresses");
}

function leftOut(hosts: readonly HostRow[]): Line[] {
  if (hosts.length === 0) return [];
  const groups = Map.groupBy(hosts, ({ states }) => states[0]);
  const sums = hostStates.flatMap((state) => (groups.has(state) ? `${groups.get(state)?.length} ${state}` : []));
  return [[`${hosts.length} more hosts (${sums.join(", ")}):  baton status --json`]];
}
