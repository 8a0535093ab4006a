/** Reads what IPVS has of the floating addresses. */
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { FloatingLayout } from "../../host/dataplane/floating/layout.ts";
import type { IpvsSet } from "../../host/dataplane/floating/sets.ts";
import { type IpvsService, mayServe } from "../../host/dataplane/nft/virtual-services.ts";
import {
  dumpIpvsConnections,
  type IpvsConnection,
  ipvsTrackingPath,
  listIpvsServices,
} from "../../host/kernel/ipvs.ts";
import { addressFromRaw } from "../../host/kernel/routing/rtnetlink.ts";
import { readSysctl } from "../../host/kernel/sysctl.ts";
import { dependsOnHost, type IpvsFacts, tcpElement } from "./connections.ts";

/** The part of `FloatingKernelReader` that this module needs. */
export interface IpvsReader {
  holds(address: IpAddress): boolean;
  keysIn(family: 4 | 6, set: IpvsSet): Uint8Array[] | undefined;
  addressesIn(family: 4 | 6, set: IpvsSet): ReadonlySet<IpAddress> | undefined;
}

function servicesOf(addresses: readonly IpAddress[]): IpvsService[] {
  if (addresses.length === 0) return [];
  return listIpvsServices().filter(({ service }) => addresses.some((address) => mayServe(service, address)));
}

export function readIpvsLayout(addresses: readonly IpAddress[]): FloatingLayout["ipvs"] {
  const services = servicesOf(addresses);
  return services.length === 0 ? undefined : { services, isTracked: readSysctl(ipvsTrackingPath) === "1" };
}

/**
 * The TCP connections that depend on this host, by floating address. Linux 6.1 searches its table from the start for each page
 * of the listing, so the time grows with the square of the table's size.
 */
export function listIpvsOwned(
  kernelReader: IpvsReader,
  addresses: readonly IpAddress[],
): ReadonlyMap<IpAddress, readonly IpvsConnection[]> {
  const services = servicesOf(addresses);
  if (services.length === 0) return new Map();
  const servers = new Set(services.flatMap((each) => each.servers.map(({ address }) => address)));
  const localServers = new Set([...servers].filter((server) => kernelReader.holds(server)));
  const facts = new Map<IpAddress, IpvsFacts>();
  for (const [family, own] of Map.groupBy(addresses, familyOf)) {
    // The agent writes the address after its copies, so the address is read first.
    const listed = kernelReader.addressesIn(family, "ipvs_listed");
    const copies = elementsIn(kernelReader, family, "ipvs_inherited");
    const disowned = elementsIn(kernelReader, family, "ipvs_disowned");
    for (const address of own) {
      const hasAll = listed === undefined ? kernelReader.holds(address) : !listed.has(address);
      facts.set(address, { services, localServers, disowned, inherited: hasAll ? "all" : copies });
    }
  }
  const list = (): IpvsConnection[] =>
    [...dumpIpvsConnections()].filter((entry) => {
      const own = facts.get(entry.original.destination);
      return own !== undefined && dependsOnHost(entry, own);
    });
  // A listing may miss an entry while others expire, and that must not end a drain.
  const first = list();
  return Map.groupBy(first.length > 0 ? first : list(), ({ original }) => original.destination);
}

/** The elements of a set of flows, as {@link tcpElement} writes them. */
export function elementsIn(kernelReader: IpvsReader, family: 4 | 6, set: IpvsSet): ReadonlySet<string> {
  // Each field of a key takes a multiple of four bytes.
  const size = family === 4 ? 4 : 16;
  const elements = kernelReader.keysIn(family, set)?.flatMap((key) => {
    const [destination, source] = [0, size].map((at) => addressFromRaw(key.subarray(at, at + size)));
    const portAt = (at: number): number => Buffer.from(key).readUInt16BE(2 * size + at);
    if (destination === undefined || source === undefined) return [];
    return [tcpElement({ destination, source, sourcePort: portAt(4), destinationPort: portAt(8) })];
  });
  return new Set(elements);
}
