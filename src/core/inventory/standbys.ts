/**
 * Keeps the list of an address's standbys right while instances come and go. Pure.
 *
 * An operator gives either names or a *standby prefix*, which stands for all instances whose names begin with it. The leader
 * stores the names for a prefix in the same list. So all other code, and every earlier version, reads only names.
 *
 * The removal of an instance never ends a failover. The last standby's name stays, and the status warns until the list changes.
 */
import { type AddressUpdate, standbysMax } from "../api/requests.ts";
import type { IpAddress } from "../flow/address.ts";
import type { Inventory } from "./inventory.ts";

type Instances = Pick<Inventory, "nodes">;

/** Sorted. */
export function instancesWithPrefix({ nodes }: Instances, prefix: string): readonly string[] {
  const agents = [...nodes.values()].flatMap(({ name, kind }) => (kind === "agent" ? name : []));
  return agents.filter((name) => name.toLowerCase().startsWith(prefix)).sort();
}

export interface StandbyChoice {
  readonly listed: readonly string[];
  /** The instances with the prefix, sorted. */
  readonly members: readonly string[];
  readonly holder: string;
  /** Whether the address could move there now. */
  isFit(instance: string): boolean;
}

/** The list for a prefix, sorted. In a group that is too large for the list, a standby gives its place only to a fitter one. */
export function chooseStandbys({ listed, members, holder, isFit }: StandbyChoice): readonly string[] {
  if (members.length === 0) return listed;
  if (members.length <= standbysMax) return members;
  const isUseful = (name: string): boolean => name === holder || isFit(name);
  const kept = listed.filter((name) => members.includes(name));
  if (kept.length === standbysMax && kept.every(isUseful)) return kept;
  // Each holder begins at its own name, so that the standbys of different holders differ.
  const others = [...members.filter((name) => name >= holder), ...members.filter((name) => name < holder)];
  const candidates = [...new Set([...kept, ...others])];
  return [...new Set([...candidates.filter(isUseful), ...candidates])].slice(0, standbysMax).sort();
}

/** The list after the removal of an instance. */
export function withoutStandby(
  listed: readonly string[],
  removed: string,
  holder: string | undefined,
  { nodes }: Instances,
): readonly string[] {
  const left = listed.filter((name) => name !== removed && nodes.has(name));
  return left.some((name) => name !== holder) ? left : listed;
}

/** Why the address has no standby left, and what the operator can do. Undefined if it has one, or has never had one. */
export function standbyLoss(
  address: IpAddress,
  { standbys = [], standbyPrefix }: AddressUpdate,
  holder: string,
  { nodes }: Instances,
): string | undefined {
  const others = standbys.filter((name) => name !== holder);
  if (others.some((name) => nodes.has(name))) return undefined;
  const remedy = standbyChoices(address);
  if (standbyPrefix !== undefined)
    return `no other instance has a name that begins with ${standbyPrefix}. Add such an instance, or ${remedy}`;
  return others.length === 0 ? undefined : `its last one was removed from the cluster. To decide, ${remedy}`;
}

/** How an operator decides about an address that has lost its standbys. */
export function standbyChoices(address: string): string {
  return `run  baton addresses set ${address}  with --standby NAMES, --standby-prefix PREFIX or --no-standby`;
}
