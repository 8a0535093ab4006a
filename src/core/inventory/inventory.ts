/**
 * The public addresses and the nodes that have connected.
 *
 * Invariants: each port of a public address maps to one (instance, private address) pair, and each pair has at most one
 * public address, because a stateless gateway cannot distinguish two public addresses that share a private one. The generation
 * of an address never decreases, even if the address is removed and added again.
 */

import type { AddressEdge } from "../api/edge.ts";
import type { BatonError } from "../api/error.ts";
import type { AddressRequest, AddressUpdate } from "../api/requests.ts";
import { type Result, refuse } from "../api/result.ts";
import { familyOf, type IpAddress, type Prefix, prefixContains } from "../flow/address.ts";
import type { Port } from "../flow/port.ts";
import type { NodeKind } from "../node/status.ts";
import type { Host } from "./host.ts";

/** A private address of an instance. */
export interface InstanceAddress {
  readonly instance: string;
  readonly private: IpAddress;
}

export interface Holder extends InstanceAddress {
  readonly generation: bigint;
}

export interface PortMapping extends InstanceAddress {
  readonly port: Port;
}

export interface AddressRecord extends Holder {
  readonly address: IpAddress;
  /** Ports with a mapping of their own, sorted; absent if there are none. */
  readonly ports?: readonly PortMapping[];
  /** Absent: the gateways. */
  readonly edge?: AddressEdge;
}

/** A node that has connected. Only agents have `privateAddresses`, in order of preference. */
export interface NodeRecord {
  readonly name: string;
  readonly kind: NodeKind;
  readonly privateAddresses: readonly IpAddress[];
  readonly version: string;
  readonly firstSeenMs: number;
  /** The host that has an agent's name. Absent if a coordinator up to version 0.6.0 has stored the record. */
  readonly host?: Host;
}

export interface Inventory {
  readonly addresses: ReadonlyMap<IpAddress, AddressRecord>;
  /** Last generations of removed addresses. */
  readonly removedGenerations: ReadonlyMap<IpAddress, bigint>;
  readonly nodes: ReadonlyMap<string, NodeRecord>;
  /** What operators have set. Addresses without any setting are missing. */
  readonly settings: ReadonlyMap<IpAddress, AddressUpdate>;
  /** The revision of each address's settings, also of empty ones. */
  readonly settingsRevisions: ReadonlyMap<IpAddress, number>;
  readonly cordoned: ReadonlySet<string>;
}

export interface SettingsEntry {
  readonly kind: "address-settings";
  readonly address: IpAddress;
  readonly settings: AddressUpdate;
  /** Of two entries for an address, the later one has the higher revision. The leader sets it when it stores the entry. */
  readonly revision?: number;
}

/** A change of the inventory in its stored form. */
export type InventoryEntry =
  | { readonly kind: "address-set"; readonly record: AddressRecord }
  | { readonly kind: "address-removed"; readonly address: IpAddress; readonly generation: bigint }
  | { readonly kind: "node-set"; readonly record: NodeRecord }
  | { readonly kind: "node-removed"; readonly name: string }
  | SettingsEntry
  | { readonly kind: "cordon"; readonly name: string; readonly cordoned: boolean };

/** A private address of an instance that a public address uses. */
export interface Reservation {
  readonly address: IpAddress;
  readonly instance: string;
  readonly private: IpAddress;
}

/** An inventory that {@link applyEntry} changes in place. A copy for each change would cost time in its size. */
export interface InventoryTables extends Inventory {
  readonly addresses: Map<IpAddress, AddressRecord>;
  readonly removedGenerations: Map<IpAddress, bigint>;
  readonly nodes: Map<string, NodeRecord>;
  readonly settings: Map<IpAddress, AddressUpdate>;
  readonly settingsRevisions: Map<IpAddress, number>;
  readonly cordoned: Set<string>;
}

export function emptyInventory(): InventoryTables {
  return {
    addresses: new Map(),
    removedGenerations: new Map(),
    nodes: new Map(),
    settings: new Map(),
    settingsRevisions: new Map(),
    cordoned: new Set(),
  };
}

export function applyEntry(tables: InventoryTables, entry: InventoryEntry): void {
  const { addresses, removedGenerations, nodes, settings, settingsRevisions, cordoned } = tables;
  switch (entry.kind) {
    case "address-set":
      addresses.set(entry.record.address, entry.record);
      return;
    case "address-removed":
      addresses.delete(entry.address);
      removedGenerations.set(entry.address, entry.generation);
      return;
    case "node-set":
      nodes.set(entry.record.name, entry.record);
      return;
    case "node-removed":
      nodes.delete(entry.name);
      return;
    case "address-settings":
      settingsRevisions.set(entry.address, entry.revision ?? 0);
      if (Object.keys(entry.settings).length === 0) settings.delete(entry.address);
      else settings.set(entry.address, entry.settings);
      return;
    case "cordon":
      if (entry.cordoned) cordoned.add(entry.name);
      else cordoned.delete(entry.name);
      return;
    default:
      entry satisfies never;
  }
}

/**
 * Gives new settings their revision. An operator's change takes the time as its revision, so that it also outweighs changes
 * that the store has lost. A change by the leader alone has no `requestedAtMs`, and does not.
 */
export function withRevision(inventory: Inventory, entry: InventoryEntry, requestedAtMs = 0): InventoryEntry {
  if (entry.kind !== "address-settings") return entry;
  return { ...entry, revision: Math.max((inventory.settingsRevisions.get(entry.address) ?? 0) + 1, requestedAtMs) };
}

/** Identifies what an entry describes. A later entry with the same subject replaces an earlier one. */
export function subjectOf(entry: InventoryEntry): string {
  switch (entry.kind) {
    case "address-set":
      return `address ${entry.record.address}`;
    case "address-removed":
      return `address ${entry.address}`;
    case "node-set":
      return `node ${entry.record.name}`;
    case "node-removed":
      return `node ${entry.name}`;
    case "address-settings":
      return `settings ${entry.address}`;
    case "cordon":
      return `cordon ${entry.name}`;
    default:
      return entry satisfies never;
  }
}

/** Determines where a new address would be mapped, or why it cannot be mapped. `reorder` changes the preference of private addresses. */
export function planAddress(
  inventory: Inventory,
  request: AddressRequest,
  reserved: readonly Reservation[],
  publicPrefixes: readonly Prefix[],
  reorder: (instance: NodeRecord) => NodeRecord = (instance) => instance,
): Result<AddressRecord> {
  const known = inventory.addresses.get(request.address);
  if (known !== undefined)
    return refuse(
      "ADDRESS_EXISTS",
      `${request.address} is already mapped to ${known.instance}: use baton remap to move it`,
    );
  const fault = edgeFault(inventory, request, publicPrefixes);
  if (fault !== undefined) return refuse("INVALID_ARGUMENT", fault);
  const instance = inventory.nodes.get(request.instance);
  if (instance?.kind !== "agent") return { ok: false, error: unknownInstance(inventory, request.instance) };
  const chosen = choosePrivate(reorder(instance), request.address, reserved, request.private);
  if (!chosen.ok) return chosen;
  const generation = (inventory.removedGenerations.get(request.address) ?? 0n) + 1n;
  return {
    ok: true,
    value: { address: request.address, instance: request.instance, private: chosen.value, generation },
  };
}

function edgeFault(
  { nodes }: Inventory,
  { address, edge, tunnel }: AddressRequest,
  publicPrefixes: readonly Prefix[],
): string | undefined {
  if (edge !== undefined) {
    const owner = [...nodes.values()].find(({ privateAddresses }) => privateAddresses.includes(address))?.name;
    return (
      owner &&
      `${address} is a private address of ${owner}: use another address, or remove it from privateAddresses of that agent`
    );
  }
  if (tunnel === true) return "the gateways find the right channel by themselves: omit --tunnel, or name another edge";
  if (publicPrefixes.some((prefix) => prefixContains(prefix, address))) return undefined;
  return publicPrefixes.length === 0
    ? `say how packets reach ${address}: add --edge lan on a LAN, --edge routed with BGP, or --edge with the name of a driver`
    : `address ${address} is in none of the public prefixes: use another address, or add its prefix to publicPrefixes of the coordinators and gateways. If it does not pass the gateways, name its edge, as in --edge lan`;
}

/**
 * Chooses the instance's private address for a public address. Without `wanted`, an address that the public address
 * already uses at this instance is chosen, because old flows may still use it; otherwise the first free one.
 */
export function choosePrivate(
  instance: NodeRecord,
  address: IpAddress,
  reserved: readonly Reservation[],
  wanted?: IpAddress,
): Result<IpAddress> {
  const here = reserved.filter((reservation) => reservation.instance === instance.name);
  if (wanted !== undefined) {
    if (!instance.privateAddresses.includes(wanted)) {
      const offers = instance.privateAddresses.join(", ") || "none";
      return refuse(
        "UNKNOWN_PRIVATE",
        `instance ${instance.name} has no private address ${wanted}; available: ${offers}`,
      );
    }
    if (familyOf(wanted) !== familyOf(address))
      return refuse(
        "INVALID_ARGUMENT",
        `${address} needs a private IPv${familyOf(address)} address, and ${wanted} is none: gateways do not translate between the families`,
      );
    const user = here.find((reservation) => reservation.private === wanted && reservation.address !== address);
    if (user !== undefined)
      return refuse(
        "PRIVATE_IN_USE",
        `private address ${wanted} of ${instance.name} is in use by ${user.address}: choose another one`,
      );
    return { ok: true, value: wanted };
  }
  const earlier = here.find((reservation) => reservation.address === address);
  if (earlier !== undefined) return { ok: true, value: earlier.private };
  const taken = new Set(here.map((reservation) => reservation.private));
  const free = instance.privateAddresses.find(
    (candidate) => familyOf(candidate) === familyOf(address) && !taken.has(candidate),
  );
  if (free !== undefined) return { ok: true, value: free };
  if (!instance.privateAddresses.some((candidate) => familyOf(candidate) === familyOf(address)))
    return refuse(
      "NO_FREE_PRIVATE",
      `instance ${instance.name} has no private IPv${familyOf(address)} address for ${address}: add one to privateAddresses of its agent`,
    );
  const users = here.map((reservation) => `${reservation.private} by ${reservation.address}`).join(", ") || "none";
  return refuse(
    "NO_FREE_PRIVATE",
    `instance ${instance.name} has no free private address for ${address} (in use: ${users}): add one to privateAddresses of its agent, or wait until a drain ends`,
  );
}

export function unknownInstance(inventory: Inventory, name: string): BatonError {
  const names = [...inventory.nodes.values()].filter((node) => node.kind === "agent").map((node) => node.name);
  const known = names.sort().join(", ") || "none";
  return {
    code: "UNKNOWN_INSTANCE",
    message: `unknown instance ${name}: no agent with this name has connected; known: ${known}`,
  };
}

export function unknownAddress(inventory: Inventory, address: IpAddress): BatonError {
  const known = inventory.addresses.size;
  return {
    code: "UNKNOWN_ADDRESS",
    message: `${address} is not mapped to an instance (${known} other addresses are): map it first with baton addresses add`,
  };
}
