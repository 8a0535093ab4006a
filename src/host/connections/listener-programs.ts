/** Finds the program behind each listener, also in a container. Only root with CAP_SYS_PTRACE sees other users' sockets. */
import { familyOf, type IpAddress, parseIpAddress } from "../../core/flow/address.ts";
import type { NetlinkSocket } from "../kernel/netlink/netlink.ts";
import type { PublishedPort } from "../kernel/nftables/published-ports.ts";
import {
  addressesBeside,
  cgroupOf,
  commandLineOf,
  listenersBeside,
  listProcesses,
  networkIdOf,
  type Process,
  socketInodesOf,
} from "../kernel/processes.ts";
import { listTcpListeners } from "../kernel/sockets/sock-diag.ts";
import { type HostListener, listenersOfSockets, listensAt, type ServicePort, udpSockets } from "./listeners.ts";

/** A busy server has a file for each connection, but it usually opens its listeners first. */
const firstFiles = 1_024;

/** Returns a look-up of a socket's process. It reads all files only if the first ones of each process lack the socket. */
export function socketOwners(processes: readonly Process[]): (inode: number) => Process | undefined {
  const owners = new Map<number, Process>();
  const passes = [firstFiles, Number.POSITIVE_INFINITY];
  return (wanted) => {
    // The kernel's own sockets have no inode.
    while (wanted !== 0 && !owners.has(wanted) && passes.length > 0) {
      const filesMax = passes.shift();
      for (const process of processes)
        for (const inode of socketInodesOf(process.pid, filesMax) ?? [])
          if (!owners.has(inode) || owners.get(inode)?.program === "systemd") owners.set(inode, process);
    }
    return owners.get(wanted);
  };
}

/**
 * Lists the processes once, and returns a look-up. It finds no process for IPVS, for a socket of the kernel,
 * and for a DNAT rule that leads to another machine. It names systemd only while no service has taken the socket over.
 */
export function readListenerPrograms(): (listener: HostListener) => Process | undefined {
  const processes = listProcesses();
  const ownerOf = socketOwners(processes);
  const networks = new Map(processes.map(({ pid }) => [networkIdOf(pid), pid]));
  let addresses: { pid: number; own: IpAddress[] }[] | undefined;

  const behind = (target: ServicePort): Process | undefined => {
    addresses ??= Array.from(networks.values(), (pid) => ({ pid, own: addressesBeside(pid) }));
    const socket = addresses
      .filter(({ own }) => own.includes(target.address))
      .flatMap(({ pid }) => listenersOfSockets(target.protocol, listenersBeside(pid, target.protocol)))
      .find((each) => each.port === target.port && listensAt(each, target.address));
    return socket && ownerOf(socket.inode);
  };

  return (listener) => {
    if (listener.via === "ipvs") return undefined;
    const owner = listener.via === "socket" ? ownerOf(listener.inode) : undefined;
    const published = listener.via === "dnat" ? listener : owner && proxiedByDocker(owner);
    if (published === undefined) return owner;
    return behind({ protocol: listener.protocol, address: published.target, port: published.targetPort });
  };
}

/** These open sockets for programs of other cgroups. */
const intermediaries = ["systemd", "docker-proxy"];

/**
 * Returns a look-up of the programs that may serve a listener: those in the cgroup of its socket, or else all. It needs no
 * privilege. @throws KernelError
 */
export function readCandidates(diag: NetlinkSocket): (listener: HostListener) => string[] {
  const processes = listProcesses();
  const byCgroup = Map.groupBy(
    processes.filter(({ pid }) => networkIdOf(pid) === networkIdOf("self")),
    ({ pid }) => cgroupOf(pid),
  );
  const cgroups = new Map([...listTcpListeners(diag), ...udpSockets(diag)].map(({ inode, cgroup }) => [inode, cgroup]));
  return (listener) => {
    const cgroup = listener.via === "socket" ? cgroups.get(listener.inode) : undefined;
    const beside = cgroup === undefined ? undefined : byCgroup.get(cgroup);
    const isUnclear = beside === undefined || beside.some(({ program }) => intermediaries.includes(program));
    return (isUnclear ? processes : beside).map(({ program }) => program);
  };
}

/** Docker's proxy also shows the ports that iptables-legacy publishes, and those from IPv6 to IPv4. */
export function proxiedByDocker({ pid, program }: Process): PublishedPort | undefined {
  if (program !== "docker-proxy" || networkIdOf(pid) !== networkIdOf("self")) return undefined;
  const words = commandLineOf(pid).split(" ");
  const option = (name: string): string => words[words.indexOf(`-${name}`) + 1] ?? "";
  const host = parseIpAddress(option("host-ip"));
  const target = parseIpAddress(option("container-ip"));
  const protocol = option("proto");
  if ((protocol !== "tcp" && protocol !== "udp") || host === undefined || target === undefined) return undefined;
  return {
    protocol,
    family: familyOf(host),
    address: host === "0.0.0.0" || host === "::" ? undefined : host,
    port: Number(option("host-port")),
    target,
    targetPort: Number(option("container-port")),
  };
}
