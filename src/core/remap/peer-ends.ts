/** A leader learns a host's devices from its agent. If the host died before, the standbys know enough for a channel to it. */
import type { InstanceAddress } from "../inventory/inventory.ts";
import type { PeerEnd } from "../node/claim.ts";
import type { NodeHello } from "../node/status.ts";
import { deviceOf } from "./channel.ts";
import type { World } from "./world.ts";

/** The owner's hello, or what `follower` remembers of it. A node's memory counts only for channels to that node. */
export function helloOfOwner(owner: InstanceAddress, follower: string, { agents }: World): NodeHello | undefined {
  const own = agents.get(owner.instance)?.hello;
  if (own !== undefined) return own;
  const { peers = [] } = agents.get(follower)?.hello ?? {};
  const peer = peers.find(({ name, address }) => name === owner.instance && address === owner.private);
  if (peer === undefined) return undefined;
  const { address, prefixLength, linkAddress, mtu, ...rest } = peer;
  const devices = [{ name: `the interface of ${address}`, linkAddress, mtu, addresses: [{ address, prefixLength }] }];
  return { ...rest, kind: "agent", boot: "", version: "", devices, privateAddresses: [address], publicMtu: 0 };
}

export function peerEndOf(owner: InstanceAddress, follower: string, world: World): PeerEnd | undefined {
  const hello = helloOfOwner(owner, follower, world);
  const device = hello && deviceOf({ hello, private: owner.private });
  const own = device?.addresses.find(({ address }) => address === owner.private);
  if (hello === undefined || device === undefined || own === undefined) return undefined;
  const { name, channels, wireguardKey, sshKey, tunnelAddress } = hello;
  const tunnels = { ...(wireguardKey && { wireguardKey }), ...(sshKey && { sshKey }) };
  const { linkAddress, mtu } = device;
  return { name, ...own, linkAddress, mtu, channels, ...tunnels, ...(tunnelAddress && { tunnelAddress }) };
}
