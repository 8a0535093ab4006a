/** Answers which instances are free, and what keeps the others busy. Pure. */
import { isEnded } from "./curve.ts";
import type { AddressRow, InstanceRow, RemapRow, Tables } from "./tables.ts";

export const instanceStates = ["serving", "draining", "free", "cordoned", "trouble"] as const;
export type InstanceState = (typeof instanceStates)[number];

/** An address of which an instance gets the packets. */
export interface Holding {
  readonly address: string;
  /** Absent: it has the address itself. Otherwise its part, such as "tcp/443", "relay" or "floating". */
  readonly part?: string;
  readonly group?: string;
}

export interface FleetInstance {
  readonly row: InstanceRow;
  readonly holdings: readonly Holding[];
  /** Open remaps of which it is the source; the target. */
  readonly leaving: readonly RemapRow[];
  readonly arriving: readonly RemapRow[];
  readonly connections: number;
  /** The addresses that move to it when their holder fails. */
  readonly standbyOf: readonly string[];
  /** What an operator should mend, in words. */
  readonly troubles: readonly string[];
  /** The most urgent one first. */
  readonly states: readonly InstanceState[];
}

export type FleetTables = Pick<Tables, "instances" | "addresses" | "floating" | "remaps" | "connections">;

/** Whether the edge sends the address to the target, or has done so. */
export function hasFlipped({ phaseAtMs }: RemapRow): boolean {
  return phaseAtMs.draining !== undefined;
}

/** The list of addresses is read seldom in a large cluster. Remaps of a later generation say what has moved since. */
export function holdersOf({ addresses, remaps }: Pick<Tables, "addresses" | "remaps">): (row: AddressRow) => string {
  const newest = new Map<string, RemapRow>();
  for (const remap of remaps.values()) {
    const generation = (newest.get(remap.address) ?? addresses.get(remap.address))?.generation ?? 0;
    if (hasFlipped(remap) && remap.policy.ports === undefined && remap.generation > generation)
      newest.set(remap.address, remap);
  }
  return (row) => newest.get(row.address)?.target ?? row.instance;
}

/** Instances in trouble come first, then those that drain; otherwise by name. */
export function fleetOf(tables: FleetTables): readonly FleetInstance[] {
  const holdings = holdingsOf(tables);
  const open = [...tables.remaps.values()].filter((remap) => !isEnded(remap));
  const [bySource, byTarget] = [Map.groupBy(open, ({ source }) => source), Map.groupBy(open, ({ target }) => target)];
  const standbys = [...tables.addresses.values()].flatMap(
    ({ address, standbys: names }) => names?.map((name) => ({ address, name })) ?? [],
  );
  const byStandby = Map.groupBy(standbys, ({ name }) => name);
  const counts = new Map<string, number>();
  for (const owners of tables.connections.values())
    for (const owner in owners) counts.set(owner, (counts.get(owner) ?? 0) + (owners[owner] ?? 0));
  const fleet = [...tables.instances.values()].map((row): FleetInstance => {
    const [leaving, arriving] = [bySource.get(row.name) ?? [], byTarget.get(row.name) ?? []];
    const known = {
      row,
      holdings: holdings.get(row.name) ?? [],
      leaving,
      arriving,
      troubles: troublesOf(row, leaving, arriving),
    };
    const held = new Set(byStandby.has(row.name) ? known.holdings.map(({ address }) => address) : []);
    const standbyOf = (byStandby.get(row.name) ?? [])
      .map(({ address }) => address)
      .filter((address) => !held.has(address));
    return { ...known, standbyOf, connections: counts.get(row.name) ?? 0, states: statesOf(known) };
  });
  const rank = ({ states }: FleetInstance): number => ["draining", "trouble"].indexOf(states[0] ?? "");
  return fleet.sort((a, b) => rank(b) - rank(a) || byName(a.row.name, b.row.name));
}

const byName = new Intl.Collator("en", { numeric: true }).compare;

function holdingsOf(tables: FleetTables): ReadonlyMap<string, readonly Holding[]> {
  const holdings = new Map<string, Holding[]>();
  const add = (instance: string, holding: Holding): void => {
    if (holdings.get(instance)?.push(holding) === undefined) holdings.set(instance, [holding]);
  };
  const holderOf = holdersOf(tables);
  for (const row of tables.addresses.values()) {
    const { address, relay, ports = [] } = row;
    add(holderOf(row), row);
    for (const { instance, port } of ports) if (instance !== holderOf(row)) add(instance, { address, part: port });
    for (const instance of new Set([relay, ...ports.map((port) => port.relay)]))
      if (instance !== undefined && instance !== holderOf(row)) add(instance, { address, part: "relay" });
  }
  for (const { address, hosts } of tables.floating.values())
    for (const { instance, holds, connectionsLeft } of hosts)
      if (holds || connectionsLeft > 0) add(instance, { address, part: holds ? "floating" : "old connections" });
  return holdings;
}

function troublesOf(
  { connected, heldBack, troubles = [] }: InstanceRow,
  leaving: readonly RemapRow[],
  arriving: readonly RemapRow[],
): string[] {
  return [
    ...(connected ? [] : ["Its agent is not connected"]),
    ...(heldBack === undefined ? [] : [`It is held back: ${heldBack}`]),
    ...troubles,
    ...leaving.flatMap(({ stall }) => stall?.message ?? []),
    ...arriving
      .flatMap(({ checks = [] }) => checks.filter(({ passing }) => !passing))
      .map(({ check, message }) => `Its check ${check} fails: ${message}`),
  ];
}

function statesOf(instance: Omit<FleetInstance, "states" | "connections" | "standbyOf">): readonly InstanceState[] {
  const { row, holdings, leaving, arriving, troubles } = instance;
  const isServing = holdings.length + arriving.length > 0;
  const applies: Record<InstanceState, boolean> = {
    trouble: troubles.length > 0,
    draining: leaving.length > 0,
    serving: isServing,
    free: !isServing && leaving.length === 0 && troubles.length === 0,
    cordoned: row.cordoned === true,
  };
  return (Object.keys(applies) as InstanceState[]).filter((state) => applies[state]);
}

/** `search` is a part of a name, an address or a group. An empty `state` matches all. */
export function matching(fleet: readonly FleetInstance[], search: string, state: string): readonly FleetInstance[] {
  const wanted = search.trim().toLowerCase();
  const has = ({ address, group }: Holding): boolean => address.includes(wanted) || group?.includes(wanted) === true;
  return fleet.filter(
    ({ row, states, holdings, leaving }) =>
      (state === "" || states.some((one) => one === state)) &&
      (row.name.includes(wanted) || holdings.some(has) || leaving.some(has)),
  );
}
