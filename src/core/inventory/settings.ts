/** The group, the standbys and the checks of an address. */
import type { AddressUpdate } from "../api/requests.ts";
import { accept, type Result, refuse, reject } from "../api/result.ts";
import { type IpAddress, sortedIpAddresses } from "../flow/address.ts";
import { type Inventory, unknownAddress, unknownInstance } from "./inventory.ts";

/** Maximum number of addresses in a group. */
const groupSizeMax = 64;

/** The settings after the update, without empty ones. */
export function planSettings(inventory: Inventory, address: IpAddress, update: AddressUpdate): Result<AddressUpdate> {
  if (!inventory.addresses.has(address)) return reject(unknownAddress(inventory, address));
  const unknown = update.standbys?.find((name) => inventory.nodes.get(name)?.kind !== "agent");
  if (unknown !== undefined) return reject(unknownInstance(inventory, unknown));
  const { group = "", standbys = [], checks = [], onFailover } = { ...inventory.settings.get(address), ...update };
  if (group !== "" && membersOf(inventory, group).filter((other) => other !== address).length >= groupSizeMax)
    return refuse("LIMIT_EXCEEDED", `the group ${group} has ${groupSizeMax} addresses already: use another group`);
  return accept({
    ...(group !== "" && { group }),
    ...(standbys.length > 0 && { standbys }),
    ...(checks.length > 0 && { checks }),
    ...(onFailover === "cut" && { onFailover }),
  });
}

/** The settings after an instance is removed. A holder that would be its own only standby gets none. */
export function withoutStandby(
  { standbys = [], ...rest }: AddressUpdate,
  removed: string,
  holder?: string,
): AddressUpdate {
  const left = standbys.filter((name) => name !== removed);
  return left.every((name) => name === holder) ? rest : { ...rest, standbys: left };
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
