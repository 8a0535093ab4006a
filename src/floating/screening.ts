/** Tells an operator what baton gives up so that no packet passes a firewall on the way to a peer. */
import { type IpAddress, parsePrefix, prefixContains } from "../core/flow/address.ts";
import { type FloatingAddress, type PeerPath, peersOf, sharedWith } from "../host/dataplane/floating/layout.ts";
import { readForeignTracking } from "../host/kernel/nftables/tracking-rules.ts";
import type { FloatingKernelReader } from "./kernel-reader.ts";
import { type HostNetwork, pathToPeer, type Trouble } from "./peer-paths.ts";
import { readHostNetwork } from "./peers.ts";
import { facesClients } from "./reply-paths.ts";

/** A host without connection tracking gives up nothing, because its firewall treats old and new flows alike. */
export function findScreeningWarnings(
  kernelReader: FloatingKernelReader,
  addresses: readonly FloatingAddress[],
): Trouble[] {
  if (!readForeignTracking(kernelReader.netfilter).needs) return [];
  const host = readHostNetwork(kernelReader.routes);
  const peers = peersOf(addresses).filter((peer) => {
    const path = pathToPeer(peer, addresses, host);
    return (
      path.ok && sharedWith(peer, addresses).some((address) => changesDevice(address, path.value, host, kernelReader))
    );
  });
  if (peers.length === 0) return [];
  return [
    {
      found: `packets for ${peers.join(", ")} change their interface, so baton keeps only the UDP flows that the new holder's firewall accepts as new`,
      next: "if a server begins UDP flows itself, let each firewall accept the answers by port or source",
    },
  ];
}

function changesDevice(
  floating: IpAddress,
  path: PeerPath,
  { devices }: HostNetwork,
  kernelReader: FloatingKernelReader,
): boolean {
  if (path.tunnel !== undefined) return true;
  const near = devices.filter(
    ({ name, addresses }) =>
      name !== "lo" &&
      addresses.some(({ address, prefixLength }) => {
        const prefix = parsePrefix(`${address}/${prefixLength}`);
        return prefix !== undefined && prefixContains(prefix, floating);
      }),
  );
  return near.length > 0 ? near.some(({ name }) => name !== path.device) : !facesClients(kernelReader, path);
}
