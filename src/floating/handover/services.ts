/** Finds the ports at which this host serves clients of its floating addresses. */

import { includesPort, type PortRange } from "../../core/flow/port-range.ts";
import { everyPort } from "../../core/serving/judge.ts";
import { isBatonPort } from "../../core/serving/server-ports.ts";
import { type HostListener, listensAt, listListeners, serversAmong } from "../../host/connections/listeners.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { isFollowed } from "../../host/dataplane/floating/ports.ts";
import { isTunnelPort } from "../../host/dataplane/floating/tunnel.ts";
import { conntrackUsage } from "../../host/kernel/conntrack/conntrack.ts";
import { readDurableFile } from "../../runtime/durable-file.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import type { Service } from "../planned/drain-request.ts";

/** DNS and DHCP have no lasting flows. */
const flowlessUdpPorts = [53, 67, 547];
/** On a host with more sockets and tracking entries, a listing would delay the handover. */
const listedMax = 1_000;

/** baton's own services and tunnels differ from host to host. */
const mayBeBatons = ({ via, protocol, port }: HostListener): boolean =>
  via === "socket" && (isBatonPort(port) || (protocol === "udp" && isTunnelPort(port)));

const serversOf = (listeners: readonly HostListener[]): HostListener[] =>
  serversAmong(listeners).filter((listener) => !mayBeBatons(listener));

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
  const servers = serversOf(listListeners(kernelReader));
  const mayHaveFlows = (entry: FloatingAddress, server: HostListener): boolean =>
    entry.keep === "planned" &&
    server.protocol === "udp" &&
    !flowlessUdpPorts.includes(server.port) &&
    isFollowed(entry, "udp", server.port);
  return (
    held.some((entry) =>
      servers.some(
        (server) => listensAt(server, entry.address) && (server.via === "ipvs" || mayHaveFlows(entry, server)),
      ),
    ) || [...kernelReader.count(addresses).values()].some(({ total }) => total > 0)
  );
}

interface Search {
  readonly ignored: readonly PortRange[];
  /** Leaves out the other listeners, and so needs no listing of the connections. */
  readonly onlyServers: boolean;
}

/**
 * The ports of all servers, also those that baton leaves out. Another TCP listener, such as one at an ephemeral port, counts if it has
 * a connection. Each port comes once before any comes for a second address.
 */
export function findServices(
  kernelReader: FloatingKernelReader,
  addresses: readonly FloatingAddress[],
  { ignored, onlyServers }: Search,
): Service[] {
  const listeners = listListeners(kernelReader).filter(
    ({ protocol, port }) => port !== everyPort && !includesPort(ignored, protocol, port),
  );
  const servicesOf = (some: readonly HostListener[]): Service[] =>
    addresses.flatMap(({ address }) =>
      some
        .filter((listener) => listensAt(listener, address))
        .map(({ via, protocol, port }) => ({
          address,
          protocol,
          port,
          ...(via === "dnat" && protocol === "udp" && { isPublishedUdp: true }),
        })),
    );
  const servers = new Set(serversOf(listeners));
  const others = onlyServers
    ? []
    : listeners.filter((listener) => listener.protocol === "tcp" && !servers.has(listener));
  const all = [...servicesOf([...servers]), ...withConnections(kernelReader, servicesOf(others))];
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
