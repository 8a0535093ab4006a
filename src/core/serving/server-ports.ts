/**
 * Chooses the ports that matter for a move, in pairs and clusters: those at which clients arrive.
 *
 * A port that somebody has configured for a server always counts. Any other socket may only send or ask, or have another
 * number at its next start. It counts once clients have come to it.
 */
import { ports } from "../api/ports.ts";
import type { IpAddress } from "../flow/address.ts";
import type { Protocol } from "../flow/flow.ts";
import { partsOfPort } from "../flow/port.ts";
import type { Listener } from "../node/status.ts";

/** Linux's default range. The channels of remaps have their ports in it too. */
export const firstEphemeralPort = 32_768;
export const lastEphemeralPort = 60_999;
export const firstRegisteredPort = 1_024;
/** A service of IPVS with this port takes all ports. */
export const everyPort = 0;
const dnsPort = 53;

/** DHCP clients, rpcbind, NTP, SNMP, multicast DNS and LLMNR. */
const housekeepingPorts: Readonly<Record<Protocol, readonly number[]>> = {
  tcp: [5355],
  udp: [68, 111, 123, 161, 546, 5353, 5355],
};

export const floatingVxlanPort = 7_430;
/** Trackers, agents and gateways have the three admin ports after the coordinator's. */
const adminPorts = [1, 2, 3].map((offset) => ports.admin + offset);
const batonPorts: readonly number[] = [...Object.values(ports), ...adminPorts];

/** The traditional argument of listen(2). A listener with a shorter queue expects one connection, as in passive FTP. */
const serverBacklogMin = 5;
/** A scan ends one connection at each port. */
const endedMin = 3;
/** A media server opens a UDP socket for each call. A host with more UDP ports in use counts as one. */
const udpServersMax = 2;
/** The two ends of a call. */
const flowsOfCallMax = 2;

/** The destination address of the clients' packets when they arrive at a host. */
export interface Destination {
  readonly address: IpAddress;
  /** It is the public address, which the host has only while it is the holder. Otherwise it is a private address. */
  readonly isPublic: boolean;
}

/** What a host knows of one of its listeners. */
export interface ListenerFacts {
  readonly protocol: Protocol;
  readonly port: number;
  readonly address: IpAddress;
  readonly via: "socket" | "dnat" | "ipvs";
  /** The length of a TCP socket's accept queue. */
  readonly backlog?: number | undefined;
  /** See {@link querySocketsAmong}. */
  readonly isQuery?: boolean | undefined;
}

/** The clients of one listener at one address. */
export interface Arrivals {
  /** TCP connections, and UDP flows that the server has answered. */
  open: number;
  /** TCP connections that have lately ended in order. */
  ended: number;
}

export function isHousekeepingPort(protocol: Protocol, port: number): boolean {
  return housekeepingPorts[protocol].includes(port);
}

/** baton's own services and tunnels differ from host to host. */
export function isBatonPort(protocol: Protocol, port: number): boolean {
  return batonPorts.includes(port) || (protocol === "udp" && port === floatingVxlanPort);
}

/** Reports leave {@link Listener.needsClients} out if it has this value. Up to version 0.6.0, they always do. */
export function usuallyNeedsClients(protocol: Protocol, port: number): boolean {
  return port >= firstEphemeralPort || isHousekeepingPort(protocol, port);
}

const expectsOneConnection = ({ backlog = serverBacklogMin }: ListenerFacts): boolean => backlog < serverBacklogMin;

/** A UDP socket without a peer. */
export interface UdpSocketFacts {
  readonly localPort: number;
  readonly isWildcard: boolean;
  readonly uid: number;
  readonly cgroup?: bigint | undefined;
}

/**
 * The sockets from which a DNS server probably sends its own queries. It chooses their ports itself, also outside the kernel's
 * range. They are in the cgroup of its port 53, and it opens them after it has given up root's privileges.
 */
export function querySocketsAmong<T extends UdpSocketFacts>(sockets: readonly T[]): T[] {
  const cgroups = new Set(sockets.flatMap(({ localPort, cgroup }) => (localPort === dnsPort ? [cgroup] : [])));
  return sockets.filter(
    ({ localPort, isWildcard, uid, cgroup }) =>
      isWildcard && localPort >= firstRegisteredPort && uid !== 0 && cgroups.has(cgroup),
  );
}

/**
 * Returns a test of whether one of a host's listeners counts only with clients.
 * @param isEphemeral whether this host's kernel may have chosen the port
 */
export function needsClientsAmong(
  listeners: readonly ListenerFacts[],
  isEphemeral: (protocol: Protocol, port: number) => boolean,
): (listener: ListenerFacts) => boolean {
  const tcpPorts = new Set(listeners.flatMap(({ protocol, port }) => (protocol === "tcp" ? port : [])));
  return (listener) => {
    const { protocol, port, address, via, isQuery = false } = listener;
    if (via !== "socket") return false;
    // QUIC, SIP and DNS have a TCP listener with the same number.
    if (protocol === "udp")
      return usuallyNeedsClients(protocol, port) || ((isQuery || isEphemeral(protocol, port)) && !tcpPorts.has(port));
    const isWildcard = address === "0.0.0.0" || address === "::";
    if (expectsOneConnection(listener) && !isWildcard && port >= firstRegisteredPort) return true;
    return port > lastEphemeralPort ? isEphemeral(protocol, port) : usuallyNeedsClients(protocol, port);
  };
}

/** A datagram from a well-known port is a server's answer to a question of this host. */
export function mayBeClient(protocol: Protocol, peerPort: number): boolean {
  return protocol === "tcp" || peerPort >= firstRegisteredPort;
}

/** Those of an address's listeners whose arrivals show a server, and not a scan or the socket of one transfer or call. */
export function withClients<T extends Arrivals & { readonly listener: ListenerFacts }>(all: readonly T[]): T[] {
  const hasCalls = all.filter(({ listener, open }) => listener.protocol === "udp" && open > 0).length > udpServersMax;
  return all.filter(({ listener, open, ended }) => {
    if (listener.protocol === "udp") return open > (hasCalls ? flowsOfCallMax : 0);
    return open > (expectsOneConnection(listener) ? 1 : 0) || ended >= endedMin;
  });
}

/** Whether the listener counts without clients. At one of baton's ports it must name the public address. */
export function isConfiguredServer({ port, address, needsClients }: Listener, destination: Destination): boolean {
  const { protocol, number } = partsOfPort(port);
  if (number === everyPort || (needsClients ?? usuallyNeedsClients(protocol, number))) return false;
  return !isBatonPort(protocol, number) || (destination.isPublic && address === destination.address);
}

/** Whether a listener that gets the destination's packets matters for a move. */
export function isServer(listener: Listener, destination: Destination): boolean {
  return isConfiguredServer(listener, destination) || listener.clientsAt?.includes(destination.address) === true;
}
