/**
 * Finds the connections that baton's services have opened from a floating address. They don't end by themselves, so a drain
 * would wait for ever. In IPv6, Linux may choose any address of a device as the source, unless that address is deprecated.
 */
import { ports } from "../core/api/ports.ts";
import { counted } from "../core/api/units.ts";
import { familyOf } from "../core/flow/address.ts";
import { clientPortMin } from "../host/dataplane/agent/rule-scope.ts";
import type { FloatingAddress } from "../host/dataplane/floating/layout.ts";
import { FloatingKernelReader } from "./kernel-reader.ts";
import type { Trouble } from "./peer-paths.ts";

const clusterPorts: readonly number[] = [
  ports.coordinator,
  ports.tracker,
  ports.hostedTracker,
  ports.nats,
  ports.route,
];

/** For a host in a cluster. @throws KernelError */
export function findOwnConnections(addresses: readonly FloatingAddress[]): Trouble[] {
  using kernelReader = new FloatingKernelReader();
  const ipv6 = addresses.filter(({ address }) => familyOf(address) === 6);
  const toCluster = kernelReader.connections(
    ipv6,
    ({ port, peerPort }) => port >= clientPortMin && clusterPorts.includes(peerPort),
  );
  return [...toCluster].flatMap(([address, { sockets: own }]) => {
    if (own.length === 0) return [];
    return {
      found: `this host has opened ${counted(own.length, "connection")} to baton's cluster from ${address}, so a drain does not end`,
      next: "restart baton's services here after the address has moved; to prevent this, give the address  preferred_lft 0  on each host",
    };
  });
}
