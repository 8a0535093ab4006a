/** Finds the masters of keepalived's instances by their advertisements. Backups send nothing, so nobody can find them. */
import { type AddressFamily, familyOf, type IpAddress, isLinkScoped } from "../../core/flow/address.ts";
import type { Advertisement } from "../../host/dataplane/packets/advertisement.ts";
import type { NetworkDevice } from "../../host/kernel/devices/device.ts";
import { VrrpSocket } from "../../host/kernel/sockets/vrrp-socket.ts";
import type { VirtualAddress } from "./addresses.ts";
import type { Instance } from "./instances.ts";
import { findOwnAddress, type Search } from "./own-address.ts";

export interface Master {
  readonly instance: Instance;
  /** The sender of the advertisements. In IPv6 it is link-local. */
  readonly source: IpAddress;
  /** With `virtual_ipaddress_excluded`, an instance can have addresses of both families. It then has one entry for each. */
  readonly family: AddressFamily;
  /** The master's own address of that family. Undefined if baton has not found it. */
  readonly address: IpAddress | undefined;
}

/** keepalived takes a master for dead after three intervals. */
const intervalsMax = 3;
const waitMaxMs = 30_000;
const pollMs = 50;

export const listeningMsOf = (instances: readonly Instance[]): number =>
  Math.min(waitMaxMs, Math.max(1_000, ...instances.map(({ intervalMs }) => intervalsMax * intervalMs)));

/** Other pairs on the link may use the same router id. Pure. */
export function isOfInstance({ routerId, addresses }: Advertisement, instance: Instance): boolean {
  return routerId === instance.routerId && addresses.some((address) => instance.advertised.includes(address));
}

/** Leaves out the instances of which no other host has advertised. @throws KernelError */
export async function findMasters(
  instances: readonly Instance[],
  virtual: readonly VirtualAddress[],
  devices: readonly NetworkDevice[],
  search: Search,
): Promise<Master[]> {
  const { clock, signal, excluded } = search;
  const sources = new Map<Instance, IpAddress>();
  using socket = new VrrpSocket();
  const endMs = clock.monotonicMs() + listeningMsOf(instances);
  while (sources.size < instances.length && clock.monotonicMs() < endMs) {
    await clock.sleep(pollMs, signal);
    for (const heard of socket.receive())
      for (const instance of instances)
        if (isOfInstance(heard, instance) && !excluded.includes(heard.source)) sources.set(instance, heard.source);
  }
  const masters: Master[] = [];
  for (const [instance, source] of sources) {
    const device = devices.find(({ name }) => name === instance.device);
    const families = virtual.flatMap((one) => (one.instance === instance.name ? familyOf(one.address) : []));
    for (const family of new Set([familyOf(source), ...families])) {
      const isOwn = family === familyOf(source) && !isLinkScoped(source);
      let address = isOwn ? source : masters.find((one) => one.source === source && one.family === family)?.address;
      if (device !== undefined) address ??= await findOwnAddress(source, family, device, search);
      masters.push({ instance, source, family, address });
    }
  }
  return masters;
}
