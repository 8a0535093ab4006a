/** Finds the ports of this host at which clients reach a server with one writer. It connects to none of them. */
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import { proxiedByDocker } from "../connections/listener-programs.ts";
import type { HostSockets } from "../connections/listeners.ts";
import { type PublishedPort, readPublishedPorts } from "../kernel/nftables/published-ports.ts";
import {
  addressesBeside,
  cgroupOf,
  commandLineOf,
  listenersBeside,
  listProcesses,
  networkIdOf,
  type Process,
  socketInodesOf,
  uidOf,
} from "../kernel/processes.ts";
import { listTcpListeners, type TcpListener } from "../kernel/sockets/sock-diag.ts";
import { type DatabaseKind, kindOf, likelyPorts } from "./kinds.ts";

export type { HostSockets };

export interface Database {
  /** "Redis" */
  readonly server: string;
  /** The TCP port that clients connect to. */
  readonly port: number;
}

export interface DatabaseSearch {
  readonly ports: readonly (Database & Pick<PublishedPort, "family" | "address">)[];
  /** A server may start behind such a port without a change of the host's listeners. */
  readonly hasPublishedPorts: boolean;
}

/** Reads one file of each process, and more only if it finds a server. @throws KernelError */
export function searchDatabases({ diag, netfilter }: HostSockets): DatabaseSearch {
  const processes = listProcesses();
  const programs = new Map(processes.map(({ pid, program }) => [pid, program]));
  const proxied = processes.flatMap((process) => proxiedByDocker(process) ?? []);
  const published = [...readPublishedPorts(netfilter), ...proxied].filter(({ protocol }) => protocol === "tcp");
  const ports = processes.flatMap((process) => {
    const { pid, parent, program } = process;
    // PostgreSQL has a child for each client.
    const kind = programs.get(parent) === program ? undefined : kindOf(program, () => commandLineOf(pid));
    if (kind === undefined) return [];
    const isHere = isOnHost(pid);
    const addresses = published.length === 0 ? [] : addressesBeside(pid);
    const inbound = published.filter(({ target }) => addresses.includes(target));
    if (!isHere && inbound.length === 0) return [];
    const own = ownListeners(process, kind, isHere ? listTcpListeners(diag) : listenersBeside(pid), processes);
    const direct = own.flatMap(({ families, isWildcard, local, localPort }) =>
      families.map((family) => ({ family, address: isWildcard ? undefined : local, port: localPort })),
    );
    const translated = inbound.filter(({ target, targetPort }) =>
      direct.some((each) => each.port === targetPort && accepts(each, target)),
    );
    return [...(isHere ? direct : []), ...translated].map((each) => ({ ...each, server: kind.name }));
  });
  return { ports, hasPublishedPorts: published.length > 0 };
}

/** Sorted by port, each port once. The host need not hold the address. */
export function databasesAt({ ports }: DatabaseSearch, address: IpAddress): Database[] {
  const servers = new Map(ports.filter((each) => accepts(each, address)).map(({ port, server }) => [port, server]));
  return Array.from(servers, ([port, server]) => ({ server, port })).sort((left, right) => left.port - right.port);
}

function accepts({ family, address }: Pick<PublishedPort, "family" | "address">, destination: IpAddress): boolean {
  return address === undefined ? family === familyOf(destination) : address === destination;
}

function isOnHost(pid: number): boolean {
  return networkIdOf(pid) === networkIdOf("self");
}

/** The packaged agent may not see other processes' files, so it compares the user and the cgroup of each socket. */
function ownListeners(
  { pid, program }: Process,
  kind: DatabaseKind,
  listeners: readonly TcpListener[],
  processes: readonly Process[],
): TcpListener[] {
  const inodes = socketInodesOf(pid);
  if (inodes !== undefined) return listeners.filter(({ inode }) => inodes.has(inode));
  const uid = uidOf(pid);
  const cgroup = cgroupOf(pid);
  const network = networkIdOf(pid);
  const alike = listeners.filter((each) => each.uid === uid && (!cgroup || !each.cgroup || each.cgroup === cgroup));
  const isShared = processes
    .filter((other) => other.pid !== pid && !(other.parent === pid && other.program === program))
    .some((other) => uidOf(other.pid) === uid && networkIdOf(other.pid) === network && cgroupOf(other.pid) === cgroup);
  if (!isShared) return alike;
  const ports = likelyPorts(
    kind,
    commandLineOf(pid),
    alike.map(({ localPort }) => localPort),
  );
  return alike.filter(({ localPort }) => ports.includes(localPort));
}
