/** The group, the standbys and the checks of an address. */
import type { AddressUpdate } from "../api/requests.ts";
import { accept, type Failure, type Result, refuse, reject } from "../api/result.ts";
import { type IpAddress, sortedIpAddresses } from "../flow/address.ts";
import { type Inventory, unknownAddress, unknownInstance } from "./inventory.ts";
import { instancesWithPrefix } from "./standbys.ts";

/** Maximum number of addresses in a group. */
const groupSizeMax = 64;

/** The settings after the update, without empty ones. Names replace a standby prefix. The names for a prefix are not chosen yet. */
export function planSettings(inventory: Inventory, address: IpAddress, update: AddressUpdate): Result<AddressUpdate> {
  if (!inventory.addresses.has(address)) return reject(unknownAddress(inventory, address));
  const refusal = standbysRefusal(inventory, update);
  if (refusal !== undefined) return refusal;
  const merged = { ...inventory.settings.get(address), ...(update.standbys && { standbyPrefix: "" }), ...update };
  const { group = "", standbys = [], standbyPrefix = "", checks = [], onFailover } = merged;
  if (group !== "" && membersOf(inventory, group).filter((other) => other !== address).length >= groupSizeMax)
    return refuse("LIMIT_EXCEEDED", `the group ${group} has ${groupSizeMax} addresses already: use another group`);
  return accept({
    ...(group !== "" && { group }),
    ...(standbys.length > 0 && { standbys }),
    ...(standbyPrefix !== "" && { standbyPrefix }),
    ...(checks.length > 0 && { checks }),
    ...(onFailover === "cut" && { onFailover }),
  });
}

function standbysRefusal(inventory: Inventory, { standbys = [], standbyPrefix }: AddressUpdate): Failure | undefined {
  if (standbyPrefix && standbys.length > 0)
    return refuse(
      "INVALID_ARGUMENT",
      "an address has either named standbys or a standby prefix: give only one of them",
    );
  if (standbyPrefix && instancesWithPrefix(inventory, standbyPrefix).length === 0)
    return refuse(
      "UNKNOWN_INSTANCE",
      `no instance has a name that begins with ${standbyPrefix}: let one join first, or see the names with  baton instances`,
    );
  const unknown = standbys.find((name) => inventory.nodes.get(name)?.kind !== "agent");
  return unknown === undefined ? undefined : reject(unknownInstance(inventory, unknown));
}

function membersOf({ settings, addresses }: Inventory, group: string): IpAddress[] {
  const members: IpAddress[] = [];
  for (const [address, own] of settings) if (own.group === group && addresses.has(address)) members.push(address);
  return sortedIpAddresses(members);
}

/** The other addresses of its group. */
export function companionsOf(inventory: Inventory, address: IpAddress): IpAddress[] {
  const group = inventory.settings.get(address)?.group;
  return group === undefined ? [] : membersOf(inventory, group).filter((other) => other !== address);
}
