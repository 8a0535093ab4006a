/**
 * The further addresses of an instance's device. At AWS the first address usually has a public address of the instance's own,
 * so an Elastic IP needs one of the others.
 */
import { existsSync, readlinkSync } from "node:fs";
import { basename } from "node:path";

/** Recognises EC2 by the device's driver, which needs no call to the provider. */
export function isEc2Device(device: string): boolean {
  const link = `/sys/class/net/${device}/device/driver`;
  return existsSync(link) && basename(readlinkSync(link)) === "ena";
}

export function noSecondaryText(device: string): { found: string; next: string } {
  return {
    found: `${device} has no secondary address, and an Elastic IP can't replace a public address at the primary one`,
    next: `assign one at the provider, add it to ${device}, and list it in privateAddresses of the agent`,
  };
}
