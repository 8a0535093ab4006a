/**
 * Finds the servers that open one socket for each address of their host, and follow its changes. They listen at a moving
 * address only while the host has it. Their sockets look like those of a server that reads the addresses once, as Samba does,
 * so only the program's name tells them apart.
 */
import { type Protocol, protocols } from "../../core/flow/flow.ts";
import { type Port, sortedPorts } from "../../core/flow/port.ts";
import type { NetlinkSocket } from "../kernel/netlink/netlink.ts";
import { cgroupOf, listProcesses, networkIdOf, type Process, socketInodesOf } from "../kernel/processes.ts";
import { listTcpListeners, type TcpListener } from "../kernel/sockets/sock-diag.ts";
import { isLoopback, readEphemeralPorts, udpSockets } from "./listeners.ts";

/** Their names in /proc/PID/comm. All are DNS servers. */
const programs = ["named", "dnsmasq", "pihole-FTL"];
/** These count also without a socket, because a server may be set to listen at the moving address alone. */
const usualPorts: readonly Port[] = ["tcp/53", "udp/53"];

export interface LateServer {
  readonly program: string;
  readonly ports: readonly Port[];
}

/** Reads one file of each process, and more only if it finds such a server. @throws KernelError */
export function findLateServers(diag: NetlinkSocket): LateServer[] {
  const processes = listProcesses();
  const servers = processes.filter(
    ({ pid, program }) => programs.includes(program) && networkIdOf(pid) === networkIdOf("self"),
  );
  if (servers.length === 0) return [];
  const sockets: Record<Protocol, readonly TcpListener[]> = { tcp: listTcpListeners(diag), udp: udpSockets(diag) };
  const isEphemeral = readEphemeralPorts();
  return servers.map((server) => {
    const isOwn = ownerTest(server, processes);
    // At loopback alone, a server has only its control ports.
    const bound = protocols.flatMap((protocol) =>
      sockets[protocol]
        .filter((socket) => !socket.isWildcard && !isLoopback(socket.local) && isOwn(socket))
        .flatMap(({ localPort }): Port[] => (isEphemeral(protocol, localPort) ? [] : [`${protocol}/${localPort}`])),
    );
    return { program: server.program, ports: sortedPorts([...usualPorts, ...bound]) };
  });
}

export function latePortsOf(servers: readonly LateServer[]): readonly Port[] {
  return sortedPorts(servers.flatMap(({ ports }) => ports));
}

/** The packaged agent may not see other processes' files. It then knows the sockets of a server with a cgroup of its own. */
function ownerTest({ pid, program }: Process, processes: readonly Process[]): (socket: TcpListener) => boolean {
  const inodes = socketInodesOf(pid);
  if (inodes !== undefined) return ({ inode }) => inodes.has(inode);
  const own = cgroupOf(pid);
  const isAlone = own !== undefined && !processes.some((one) => one.program !== program && cgroupOf(one.pid) === own);
  return ({ cgroup }) => isAlone && cgroup === own;
}
