/** Finds the ports at which this host serves clients of its floating addresses. */

import type { IpAddress } from "../../core/flow/address.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { includesPort, type PortRange } from "../../core/flow/port-range.ts";
import { firstEphemeralPort } from "../../core/serving/server-ports.ts";
import {
  listensAt,
  listListeners,
  readEphemeralPorts,
  type SortedListeners,
  sorterOf,
} from "../../host/connections/listeners.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { conntrackUsage } from "../../host/kernel/conntrack/conntrack.ts";
import { readDurableFile } from "../../runtime/durable-file.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { Service } from "../planned/drain-request.ts";
import { watchArrivals } from "../ports/arrival-watch.ts";
import { findClientPorts } from "../ports/client-ports.ts";
import { sessionServersOf } from "../quiet-clients/session-servers.ts";

/** On a host with more sockets and tracking entries, a listing would delay the handover. */
const listedMax = 1_000;

function isBusyHost(): boolean {
  const text = ["sockstat", "sockstat6"].map((name) => readDurableFile(`/proc/self/net/${name}`) ?? "").join("");
  const sockets = Array.from(text.matchAll(/^TCP6?: inuse (\d+)/gm), ([, count]) => Number(count));
  return sockets.reduce((sum, count) => sum + count, conntrackUsage()?.count ?? 0) > listedMax;
}

/**
 * Whether a drain may have anything to keep. A busy holder answers yes without listing its connections. With `keep: planned`, baton
 * learns UDP flows only during a drain. Until then, a UDP server counts in their place.
 */
export function mayHaveConnections(kernelReader: FloatingKernelReader, addresses: readonly FloatingAddress[]): boolean {
  const held = addresses.filter(({ address }) => kernelReader.holds(address));
  if (held.length > 0 && isBusyHost()) return true;
  const listeners = listListeners(kernelReader);
  return (
    held.some(
      (entry) =>
        listeners.some((each) => each.via === "ipvs" && listensAt(each, entry.address)) ||
        sessionServersOf(entry, listeners).length > 0,
    ) || [...kernelReader.count(addresses).values()].some(({ total }) => total > 0)
  );
}

interface Search {
  readonly ignored: readonly PortRange[];
  /** Leaves out the listeners that matter only with clients, and so needs no listing of the connections. */
  readonly onlyServers: boolean;
  /** What {@link watchUnsurePorts} has returned. */
  readonly watched?: readonly FlowKey[];
}

function sortListeners(
  kernelReader: FloatingKernelReader,
  addresses: readonly FloatingAddress[],
  ignored: readonly PortRange[],
): (SortedListeners & { readonly address: IpAddress })[] {
  const sort = sorterOf(
    listListeners(kernelReader).filter(({ protocol, port }) => !includesPort(ignored, protocol, port)),
  );
  return addresses.map(({ address }) => ({ address, ...sort({ address, isPublic: true }) }));
}

/** Watches for clients at the ports that the kernel may have chosen. Returns at once if this host has no such listener. */
export function watchUnsurePorts(
  kernelReader: FloatingKernelReader,
  held: readonly FloatingAddress[],
  ignored: readonly PortRange[],
  context: Parameters<typeof watchArrivals>[2],
): Promise<FlowKey[]> {
  const isEphemeral = readEphemeralPorts();
  const unsure = sortListeners(kernelReader, held, ignored).flatMap(({ address, needingClients }) =>
    needingClients
      .filter(({ protocol, port }) => port >= firstEphemeralPort || isEphemeral(protocol, port))
      .map(({ protocol, port }) => ({ address, protocol, port })),
  );
  return watchArrivals(kernelReader.netfilter, distinctServices(unsure), context);
}

/**
 * The ports that matter (src/core/serving/server-ports.ts), also those whose connections baton does not keep. Each port comes once
 * before any comes for a second address.
 */
export function findServices(
  kernelReader: FloatingKernelReader,
  addresses: readonly FloatingAddress[],
  { ignored, onlyServers, watched }: Search,
): Service[] {
  const sorted = sortListeners(kernelReader, addresses, ignored);
  const unsure = new Map(sorted.map(({ address, needingClients }) => [address, onlyServers ? [] : needingClients]));
  const used = findClientPorts(kernelReader, unsure, watched);
  const all = sorted.flatMap(({ address, configured, needingClients }) => {
    const proven = needingClients.filter(({ protocol, port }) => used.get(address)?.includes(`${protocol}/${port}`));
    return [...configured, ...proven].map(
      ({ via, protocol, port }): Service => ({
        address,
        protocol,
        port,
        ...(via === "dnat" && protocol === "udp" && { isPublishedUdp: true }),
      }),
    );
  });
  return [...Map.groupBy(distinctServices(all), ({ protocol, port }) => `${protocol} ${port}`).values()]
    .flatMap((ofPort) => ofPort.map((service, rank) => ({ service, rank })))
    .sort((one, other) => one.rank - other.rank || one.service.port - other.service.port)
    .map(({ service }) => service);
}

export function distinctServices(all: readonly Service[]): Service[] {
  return [...new Map(all.map((each) => [`${each.address} ${each.protocol} ${each.port}`, each])).values()];
}

/** Returns the services that have a connection. This takes a listing of all connections of their addresses. */
export function withConnections(kernelReader: FloatingKernelReader, services: readonly Service[]): Service[] {
  const addresses = new Set(services.map(({ address }) => address));
  if (addresses.size === 0) return [];
  const all = kernelReader.count(Array.from(addresses, (address) => ({ address, peers: [] })));
  return services.filter(({ address, protocol, port }) => all.get(address)?.ports[protocol].has(port));
}
