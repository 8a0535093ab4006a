/** Lists where this host accepts clients: at sockets, at ports that DNAT rules publish, and at services of IPVS. */

import type { AddressFamily, IpAddress } from "../../core/flow/address.ts";
import type { Protocol } from "../../core/flow/flow.ts";
import type { Listener } from "../../core/node/status.ts";
import { accepts, everyPort } from "../../core/serving/judge.ts";
import {
  type Destination,
  firstEphemeralPort,
  isConfiguredServer,
  lastEphemeralPort,
  needsClientsAmong,
  querySocketsAmong,
  usuallyNeedsClients,
} from "../../core/serving/server-ports.ts";
import { routesDirectly } from "../dataplane/nft/virtual-services.ts";
import { listIpvsServices } from "../kernel/ipvs.ts";
import { KernelError } from "../kernel/kernel-error.ts";
import type { NetlinkSocket } from "../kernel/netlink/netlink.ts";
import { type PublishedPort, readPublishedPorts } from "../kernel/nftables/published-ports.ts";
import { listenersBeside } from "../kernel/processes.ts";
import { listTcpListeners, listUdpListeners, type TcpListener } from "../kernel/sockets/sock-diag.ts";
import { readSysctl } from "../kernel/sysctl.ts";

export type HostSockets = Readonly<Record<"diag" | "netfilter", NetlinkSocket>>;

export interface ServicePort {
  readonly protocol: Protocol;
  readonly address: IpAddress;
  readonly port: number;
}

/** Its address may be one of the {@link wildcards}. Only a service of IPVS has the port {@link everyPort}. */
export type HostListener = ServicePort &
  (
    | { readonly via: "socket"; readonly inode: number; readonly backlog?: number | undefined; readonly isQuery?: true }
    | { readonly via: "dnat"; readonly target: IpAddress; readonly targetPort: number }
    | { readonly via: "ipvs"; readonly directRouting: boolean }
  );

export const wildcards: Readonly<Record<AddressFamily, IpAddress>> = {
  4: "0.0.0.0" as IpAddress,
  6: "::" as IpAddress,
};

const defaultEphemeral = { first: firstEphemeralPort, last: lastEphemeralPort } as const;

/**
 * Leaves out loopback addresses. A port appears once for each socket, rule and address family.
 * @param published for a caller that has read the DNAT rules already
 * @throws KernelError
 */
export function listListeners(
  { diag, netfilter }: HostSockets,
  published: readonly PublishedPort[] = readPublishedPorts(netfilter),
): HostListener[] {
  return [
    ...listenersOfSockets("tcp", listTcpListeners(diag)),
    ...listenersOfSockets("udp", udpSockets(diag)),
    ...published.map(
      ({ family, address = wildcards[family], ...rest }): HostListener => ({ via: "dnat", address, ...rest }),
    ),
    ...ipvsListeners(),
  ].filter(({ address }) => !isLoopback(address));
}

export function isLoopback(address: IpAddress): boolean {
  return address.startsWith("127.") || address === "::1";
}

/** The form in which agents report a listener, and the judge reads it. */
export function listenerOf(listener: HostListener): Listener {
  const { protocol, port, address } = listener;
  const isDirect = listener.via === "ipvs" && listener.directRouting;
  return { port: `${protocol}/${port}`, address, ...(isDirect && { directRouting: true }) };
}

/** Whether the listener gets clients of the address. The host need not hold the address. */
export function listensAt(listener: ServicePort, address: IpAddress): boolean {
  return accepts(listener.address, address);
}

/**
 * Reads the host's ephemeral range, and returns a test of whether the kernel may have chosen a listening socket's port.
 * Proxies often widen the range down to 1024, so a TCP listener below the default range counts as configured.
 */
export function readEphemeralPorts(): (protocol: Protocol, port: number) => boolean {
  const range = readSysctl("net/ipv4/ip_local_port_range")?.split(/\s+/).map(Number) ?? [];
  const [first = defaultEphemeral.first, last = defaultEphemeral.last] = range;
  return (protocol, port) => port >= first && port <= last && (protocol === "udp" || port >= defaultEphemeral.first);
}

/** Returns {@link listenerOf} for these listeners, with what only this host can tell about their ports. */
export function describerOf(listeners: readonly HostListener[]): (listener: HostListener) => Listener {
  const test = needsClientsAmong(listeners, readEphemeralPorts());
  return (listener) => {
    const needsClients = test(listener);
    const isUsual = needsClients === usuallyNeedsClients(listener.protocol, listener.port);
    return { ...listenerOf(listener), ...(!isUsual && { needsClients }) };
  };
}

export interface SortedListeners {
  /** They matter for a move also without clients. */
  readonly configured: readonly HostListener[];
  readonly needingClients: readonly HostListener[];
}

/** Returns a function that sorts the listeners of a destination. It leaves out services of IPVS that take every port. */
export function sorterOf(listeners: readonly HostListener[]): (destination: Destination) => SortedListeners {
  const describe = describerOf(listeners);
  return (destination) => {
    const own = listeners.filter((each) => each.port !== everyPort && listensAt(each, destination.address));
    const groups = Map.groupBy(own, (each) => isConfiguredServer(describe(each), destination));
    return { configured: groups.get(true) ?? [], needingClients: groups.get(false) ?? [] };
  };
}

export function listenersOfSockets(
  protocol: Protocol,
  sockets: readonly TcpListener[],
): Extract<HostListener, { via: "socket" }>[] {
  const queries = new Set(protocol === "udp" ? querySocketsAmong(sockets).map(({ inode }) => inode) : []);
  return sockets
    .filter(({ localPort }) => localPort > 0)
    .flatMap(({ local, localPort, isWildcard, families, inode, backlog }) => {
      const addresses = isWildcard ? families.map((family) => wildcards[family]) : [local];
      return addresses.map((address) => ({
        via: "socket" as const,
        protocol,
        address,
        port: localPort,
        inode,
        backlog,
        ...(queries.has(inode) && { isQuery: true as const }),
      }));
    });
}

export function udpSockets(diag: NetlinkSocket): TcpListener[] {
  try {
    return listUdpListeners(diag);
  } catch (error) {
    // The kernel lacks the module udp_diag.
    if (error instanceof KernelError && error.errno === "ENOENT") return listenersBeside("self", "udp");
    throw error;
  }
}

/** The host's firewall sets the marks, so a service with a mark may take any packet. */
function ipvsListeners(): HostListener[] {
  const everything = (["tcp", "udp"] as const).flatMap((protocol) =>
    Object.values(wildcards).map((address) => ({ protocol, address, port: everyPort })),
  );
  return listIpvsServices().flatMap((each) =>
    ("mark" in each.service ? everything : [each.service]).map(
      (service): HostListener => ({ via: "ipvs", ...service, directRouting: routesDirectly(each) }),
    ),
  );
}
