/** Answers which instances are free, and what keeps the others busy. Pure. */

import { type Explanation, troublesIn } from "../../../src/core/api/cause.ts";
import { isFailing } from "../../../src/core/api/check.ts";
import type { Verdict } from "../../../src/core/api/maintenance.ts";
import { allUses, type Use } from "../../../src/core/api/use.ts";
import type { InstanceView } from "../../../src/core/api/views.ts";
import { mayBeSwitchedOff } from "../../../src/core/maintenance/verdict.ts";
import { isEnded } from "./curve.ts";
import type { AddressRow, InstanceRow, Notes, RemapRow, Tables } from "./tables.ts";

/** `needed`: it has no clients, but may not be switched off. `busy` and `idle` are what a host without a cluster knows of a peer. */
export type InstanceState = "serving" | "draining" | "needed" | "free" | "cordoned" | "trouble" | "busy" | "idle";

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
  /** The addresses that move to it when their holder fails. */
  readonly standbyOf: readonly string[];
  /** What an operator should mend, in words. */
  readonly troubles: readonly string[];
  /** Why its addresses could not fail over. The instance itself works. */
  readonly risks: readonly string[];
  /** Whether its host may be switched off. */
  readonly verdict: Verdict;
  /** The most urgent one first. */
  readonly states: readonly InstanceState[];
}

export type FleetTables = Pick<Tables, "instances" | "addresses" | "floating" | "remaps">;

/** Whether the edge sends the address to the target, or has done so. */
export function hasFlipped({ phaseAtMs }: RemapRow): boolean {
  return phaseAtMs.draining !== undefined;
}

/** The list of addresses may be older than the remaps. Remaps of a later generation say what has moved since. */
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
export function fleetOf(tables: FleetTables, duties: Notes["duties"] = {}): readonly FleetInstance[] {
  const uses = Map.groupBy(usesIn(tables), ({ instance }) => instance);
  const open = [...tables.remaps.values()].filter((remap) => !isEnded(remap));
  const bySource = Map.groupBy(open, ({ source }) => source);
  const byTarget = Map.groupBy(open, ({ target }) => target);
  const standbys = [...tables.addresses.values()].flatMap(
    ({ address, standbys: names }) => names?.map((name) => ({ address, name })) ?? [],
  );
  const byStandby = Map.groupBy(standbys, ({ name }) => name);
  const fleet = [...tables.instances.values()].map((row): FleetInstance => {
    const leaving = bySource.get(row.name) ?? [];
    const arriving = byTarget.get(row.name) ?? [];
    const own = uses.get(row.name) ?? [];
    const known = {
      row,
      verdict: mayBeSwitchedOff({
        host: row.name,
        uses: own,
        clients: row.movedClients as InstanceView["movedClients"],
        ...duties[row.name],
      }),
      holdings: holdingsOf(own, tables),
      leaving,
      arriving,
      troubles: troublesOf(row, leaving, arriving),
      risks: troublesIn(row)
        .filter(isRisk)
        .map(({ text }) => text),
    };
    const held = new Set(byStandby.has(row.name) ? known.holdings.map(({ address }) => address) : []);
    const standbyOf = (byStandby.get(row.name) ?? [])
      .map(({ address }) => address)
      .filter((address) => !held.has(address));
    return { ...known, standbyOf, states: statesOf(known, own) };
  });
  const rank = ({ states }: FleetInstance): number => ["draining", "trouble"].indexOf(states[0] ?? "");
  return fleet.sort((a, b) => rank(b) - rank(a) || byName(a.row.name, b.row.name));
}

/** By instance. They are no part of the fleet, because they change far more often. */
export function connectionsByOwner(connections: Tables["connections"]): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const owners of connections.values())
    for (const owner in owners) counts.set(owner, (counts.get(owner) ?? 0) + (owners[owner] ?? 0));
  return counts;
}

export const byName = new Intl.Collator("en", { numeric: true }).compare;

function usesIn(tables: FleetTables): readonly Use[] {
  const holderOf = holdersOf(tables);
  const addresses = Array.from(tables.addresses.values(), (row) => ({ ...row, instance: holderOf(row) }));
  return allUses({ addresses, remaps: [...tables.remaps.values()], floating: [...tables.floating.values()] });
}

const partNames = {
  taken: "taken over",
  relays: "relay",
  floating: "floating",
  "floating-connections": "old connections",
  "floating-packets": "still gets packets",
} as const;

/** An instance that has an address is not listed for its parts too. */
function holdingsOf(uses: readonly Use[], { addresses }: FleetTables): readonly Holding[] {
  const holdings = new Map<string, Holding>();
  for (const { address, kind, ports } of uses) {
    if (kind === "arriving" || kind === "leaving" || holdings.has(address)) continue;
    const part = kind === "holds" ? ports?.join() : partNames[kind];
    if (part === undefined) holdings.set(address, addresses.get(address) ?? { address });
    else holdings.set(`${address} ${part}`, { address, part });
  }
  return [...holdings.values()].sort((a, b) => byName(a.address, b.address));
}

function isRisk({ cause }: Explanation): boolean {
  return cause === "no-standby";
}

function troublesOf(row: InstanceRow, leaving: readonly RemapRow[], arriving: readonly RemapRow[]): string[] {
  const { connected, leftInOrder, heldBack } = row;
  return [
    ...(connected || leftInOrder ? [] : ["Its agent is not connected"]),
    ...(heldBack === undefined ? [] : [`It is held back: ${heldBack}`]),
    ...troublesIn(row).flatMap((trouble) => (isRisk(trouble) ? [] : trouble.text)),
    ...leaving.flatMap(({ stall }) => stall?.message ?? []),
    ...arriving
      .flatMap(({ checks = [] }) => checks.filter(isFailing))
      .map(({ check, message }) => `Its check ${check} fails: ${message}`),
  ];
}

function statesOf(
  { row, troubles, verdict }: Pick<FleetInstance, "row" | "troubles" | "verdict">,
  uses: readonly Use[],
): readonly InstanceState[] {
  const isEnding = ({ kind }: Use): boolean => ["leaving", "floating-connections", "floating-packets"].includes(kind);
  const isUnused = uses.length === 0 && troubles.length === 0;
  const isBusy = row.peer?.roles.includes("busy") === true;
  const applies: Record<InstanceState, boolean> = {
    trouble: troubles.length > 0,
    draining: uses.some(isEnding),
    serving: !uses.every(isEnding),
    needed: isUnused && verdict.reasons.length > 0,
    free: verdict.reasons.length === 0 && troubles.length === 0 && row.peer === undefined,
    busy: isBusy && troubles.length === 0,
    idle: isUnused && row.peer !== undefined && !isBusy,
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
