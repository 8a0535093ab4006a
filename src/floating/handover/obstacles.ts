/** Finds out in advance why this host would refuse a drain. It changes nothing, and asks no peer. */

import { existsSync } from "node:fs";
import { familyOf, type IpAddress, networkOf } from "../../core/flow/address.ts";
import { listDevices, type NetworkDevice } from "../../host/kernel/devices/device.ts";
import { entryOf } from "../draining.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { Mover, Obstacle } from "../movers/mover.ts";
import type { Trouble } from "../peer-paths.ts";
import { moverOf } from "./host.ts";
import type { HandoverSettings } from "./settings.ts";

export type { Obstacle };

/** Returns the reasons to refuse a drain or to warn of it. The agent need not run. */
export function findObstacles(kernelReader: FloatingKernelReader, settings: HandoverSettings): Obstacle[] {
  const mover = moverOf(settings);
  const addresses = settings.served.map(({ address }) => address);
  return [
    ...findInVrf(addresses, listDevices(kernelReader.routes)),
    ...mover.obstacles(addresses.some((address) => kernelReader.holds(address))),
    ...findUnkept(mover, kernelReader, settings),
  ];
}

/** The agent creates the directory in which a command leaves its requests. */
export function findUnstartedAgent({ stateDirectory }: HandoverSettings): Trouble | undefined {
  return existsSync(stateDirectory)
    ? undefined
    : { found: "baton's agent has never run on this host", next: "start it" };
}

/**
 * Finds the floating addresses whose device is in a VRF. A backup lacks the address, so there the devices on the address's network
 * count. Pure.
 */
export function findInVrf(floating: readonly IpAddress[], devices: readonly NetworkDevice[]): Obstacle[] {
  return floating.flatMap((address) => {
    const isNear = ({ address: own, prefixLength }: NetworkDevice["addresses"][number]): boolean =>
      familyOf(own) === familyOf(address) && networkOf(own, prefixLength) === networkOf(address, prefixLength);
    const holding = devices.filter(({ addresses }) => addresses.some((own) => own.address === address));
    const found = holding.length > 0 ? holding : devices.filter(({ addresses }) => addresses.some(isNear));
    if (found.length === 0 || !found.every(({ isInVrf }) => isInVrf)) return [];
    return {
      found: `${address} belongs to ${found[0]?.name}, which is in a VRF, where baton can't keep connections`,
      next: `take the interface out of the VRF, or run  baton floating rm ${address}`,
      refuses: true,
    };
  });
}

/**
 * Reports the addresses that the mover holds here and that baton's configuration lacks. They refuse a drain only if they have
 * connections, so the address of an inner gateway may move.
 */
function findUnkept(
  mover: Mover,
  kernelReader: FloatingKernelReader,
  { served, atShutdown }: HandoverSettings,
): Obstacle[] {
  const unkept = mover
    .addresses()
    .filter((address) => entryOf(address, served) === undefined && kernelReader.holds(address));
  if (unkept.length === 0) return [];
  const hasConnections = (): boolean =>
    [...kernelReader.count(unkept.map((address) => ({ address, peers: [] }))).values()].some(({ total }) => total > 0);
  return [
    {
      found: `a drain also moves ${unkept.join(", ")}, whose connections baton does not keep`,
      next: "if clients use such an address, run  baton floating init ADDRESS  on each host",
      refuses: !atShutdown && hasConnections(),
    },
  ];
}
