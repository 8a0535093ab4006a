/** Gives each peer a number, from which its mark, routing table and next hop follow. Pure. */
import { type IpAddress, ipAddressFromBytes } from "../core/flow/address.ts";
import { allPeersMax } from "../host/dataplane/floating/layout.ts";
import { tunnelDevice } from "../host/dataplane/floating/tunnel.ts";
import type { NetworkDevice } from "../host/kernel/devices/device.ts";

/** The oldest peer is first. Hosts ask their peers in this order, so a new peer gets no packets of the others. */
export type PeerNumbers = ReadonlyMap<IpAddress, number>;

const allNumbers = Array.from({ length: allPeersMax }, (_, number) => number);

/** The address of the device of a peer's tunnel. */
export const tunnelAddress = (number: number): IpAddress => ipAddressFromBytes(Uint8Array.of(169, 254, 69, number + 1));

/** Peers keep their numbers. A new peer gets none while removed peers use the last ones. */
export function numberPeers(peers: readonly IpAddress[], before: PeerNumbers): PeerNumbers {
  const numbers = new Map([...before].filter(([peer]) => peers.includes(peer)));
  const taken = new Set(numbers.values());
  const free = allNumbers.filter((number) => !taken.has(number));
  for (const peer of peers) {
    const number = numbers.get(peer) ?? free.shift();
    if (number !== undefined) numbers.set(peer, number);
  }
  return numbers;
}

/** The numbers of the tunnels in the kernel. Version 0.3.0 saves none, and a tunnel that it has renumbered has several. */
export function numbersOfTunnels(
  peers: readonly IpAddress[],
  devices: readonly Pick<NetworkDevice, "name" | "addresses">[],
): PeerNumbers {
  const locals = devices.flatMap(({ addresses }) => addresses.map(({ address }) => address));
  const addressOfNumber = allNumbers.map(tunnelAddress);
  const numbers = new Map<IpAddress, number>();
  for (const [position, peer] of peers.entries()) {
    const names = new Set(locals.map((local) => tunnelDevice({ local, address: peer })));
    const found = (devices.find(({ name }) => names.has(name))?.addresses ?? [])
      .map(({ address }) => addressOfNumber.indexOf(address))
      .filter((number) => number >= 0 && ![...numbers.values()].includes(number));
    const number = found.includes(position) ? position : found.at(-1);
    if (number !== undefined) numbers.set(peer, number);
  }
  return numbers;
}
