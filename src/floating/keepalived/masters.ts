/** Finds the masters of keepalived's instances by their advertisements. Backups send nothing, so nobody can find them. */
import { familyOf, type IpAddress, isLinkScoped } from "../../core/flow/address.ts";
import type { Advertisement } from "../../host/dataplane/packets/advertisement.ts";
import type { NetworkDevice } from "../../host/kernel/devices/device.ts";
import { VrrpSocket } from "../../host/kernel/sockets/vrrp-socket.ts";
import type { Instance } from "./instances.ts";
import { findOwnAddress, type Search } from "./own-address.ts";

export interface Master {
  readonly instance: Instance;
  /** The sender of the advertisements. In IPv6 it is link-local. */
  readonly source: IpAddress;
  /** The master's own address. Undefined if baton has not found it. */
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
    let address = isLinkScoped(source) ? masters.find((one) => one.source === source)?.address : source;
    const device = devices.find(({ name }) => name === instance.device);
    if (device !== undefined && familyOf(source) === 6) address ??= await findOwnAddress(source, device, search);
    masters.push({ instance, source, address });
  }
  return masters;
}
