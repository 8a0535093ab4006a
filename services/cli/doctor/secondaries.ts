/** Checks the secondary addresses of an instance whose provider translates public addresses to them. Pure. */
import { familyOf, type IpAddress } from "../../../src/core/flow/address.ts";
import { noSecondaryText } from "../config/secondaries.ts";
import type { CheckResult } from "./check.ts";

export interface SecondaryFacts {
  readonly privateAddresses: readonly IpAddress[];
  /** Addresses by device, in the kernel's order. */
  readonly devices: ReadonlyMap<string, readonly IpAddress[]>;
  /** Addresses that baton or another program moves. */
  readonly moving: readonly IpAddress[];
  /** Whether a provider may translate an address to one of the device. */
  hasProvider(device: string): boolean;
}

const name = "secondary addresses";

/** Without a provider nothing is missing, so there is a result only if the device has a secondary address. */
export function judgeSecondaries({ privateAddresses, devices, moving, hasProvider }: SecondaryFacts): CheckResult[] {
  const isListed = (address: IpAddress): boolean => privateAddresses.includes(address);
  const own = [...devices]
    .map(([device, all]) => ({ device, all: all.filter((each) => familyOf(each) === 4 && !moving.includes(each)) }))
    .filter(({ all }) => all.some(isListed));
  const device = own[0]?.device;
  if (device === undefined) return [];
  const secondaries = own.flatMap(({ all }, index) => all.slice(index === 0 ? 1 : 0));
  if (secondaries.some(isListed)) return [{ name, state: "ok", found: secondaries.filter(isListed).join(", ") }];
  if (secondaries.length === 0)
    return hasProvider(device) ? [{ name, state: "limited", ...noSecondaryText(device) }] : [];
  const found = `${device} has ${secondaries.join(", ")}, which privateAddresses does not list`;
  const next = `add ${secondaries[0]} to privateAddresses of the agent, and restart it`;
  return [hasProvider(device) ? { name, state: "limited", found, next } : { name, state: "ok", found }];
}
