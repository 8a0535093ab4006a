/** What a watch of the whole cluster yields. watch.proto has the guarantees. */
import type { IpAddress } from "../flow/address.ts";
import type { Evacuation } from "./evacuation.ts";
import type { Remap } from "./remap.ts";
import type { ControlStatus } from "./status.ts";
import type { AddressView, FloatingAddressView, GatewayView, InstanceView } from "./views.ts";

/** `flows`: open, half-open and closing ones. */
export type Owners = readonly { readonly owner: string; readonly flows: number }[];

export interface AddressConnections {
  readonly address: IpAddress;
  readonly owners: Owners;
}

/** The row of each table. */
export interface ClusterRows {
  readonly instances: InstanceView;
  readonly gateways: GatewayView;
  readonly addresses: AddressView;
  readonly floating: FloatingAddressView;
  readonly connections: AddressConnections;
  readonly remaps: Remap;
  readonly evacuations: Evacuation;
}

export type ClusterTable = keyof ClusterRows;

export const rowKeys: { readonly [Name in ClusterTable]: (row: ClusterRows[Name]) => string } = {
  instances: ({ name }) => name,
  gateways: ({ name }) => name,
  addresses: ({ address }) => address,
  floating: ({ address }) => address,
  connections: ({ address }) => address,
  remaps: ({ id }) => id,
  evacuations: ({ id }) => id,
};

export const clusterTables = Object.keys(rowKeys) as readonly ClusterTable[];

export interface TableChange<Row> {
  /** `rows` replace all earlier rows. */
  readonly isWhole: boolean;
  readonly rows: readonly Row[];
  /** Names, addresses or ids. A remap or evacuation that has ended is here, and its last state is in `rows`. */
  readonly removed: readonly string[];
}

export type TableChanges = { readonly [Name in ClusterTable]?: TableChange<ClusterRows[Name]> };

export const countings = ["complete", "incomplete", "failed"] as const;

export interface ClusterAccess {
  readonly credentials: readonly {
    readonly role: string;
    readonly name: string;
    readonly serial: string;
    readonly expiresAtMs: number;
    readonly revoked: boolean;
    /** "expired" or "not-yet-valid". */
    readonly fault?: string | undefined;
  }[];
  /** NATS servers that have not loaded the present members. */
  readonly natsOutdated: readonly string[];
}

/** What is absent has not changed. */
export interface ClusterChange extends TableChanges {
  /** The watch has begun anew, perhaps at another leader. What came before may be outdated until it comes again. */
  readonly isFirst?: true;
  /** Whether the table `connections` is exact. */
  readonly counting?: (typeof countings)[number];
  readonly status?: ControlStatus;
  readonly access?: ClusterAccess;
}

export function wholeTable<Row>(rows: readonly Row[]): TableChange<Row> {
  return { isWhole: true, rows, removed: [] };
}

/** Applies a change to a copy of its table. */
export function applyRows<Row>(copy: Map<string, Row>, change: TableChange<Row>, keyOf: (row: Row) => string): void {
  if (change.isWhole) copy.clear();
  for (const row of change.rows) copy.set(keyOf(row), row);
  for (const key of change.removed) copy.delete(key);
}

/** The time of a connected node changes with every report. */
export function withoutReportTime<View extends InstanceView | GatewayView>(view: View): View {
  const { lastSeenMs: _, ...rest } = view;
  return view.connected ? (rest as View) : view;
}

export function addOwners(left: Owners, right: Owners): Owners {
  const sums = new Map<string, number>();
  for (const { owner, flows } of [...left, ...right]) sums.set(owner, (sums.get(owner) ?? 0) + flows);
  return Array.from(sums, ([owner, flows]) => ({ owner, flows }));
}

/** An address with several buckets has a count for each of them. */
export function connectionsOf(
  counts: readonly { readonly address: IpAddress; readonly owner: string; readonly flows: number }[],
): AddressConnections[] {
  const byAddress = new Map<IpAddress, Owners>();
  for (const { address, owner, flows } of counts)
    byAddress.set(address, addOwners(byAddress.get(address) ?? [], [{ owner, flows }]));
  return Array.from(byAddress, ([address, owners]) => ({ address, owners }));
}
