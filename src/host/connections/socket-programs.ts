/** Names the program that has a connection open. It also works for the packaged agent, which may not see other processes' files. */
import { basename } from "node:path";
import type { IpAddress } from "../../core/flow/address.ts";
import { openConntrack } from "../kernel/conntrack/conntrack.ts";
import {
  cgroupOf,
  commandLineOf,
  listProcesses,
  networkIdOf,
  type Process,
  socketInodesOf,
  uidOf,
} from "../kernel/processes.ts";
import { listTcpListeners, listUdpListeners, openSockDiag, type TcpListener } from "../kernel/sockets/sock-diag.ts";
import { readListenerPrograms, socketOwners } from "./listener-programs.ts";
import { listensAt, listListeners, type ServicePort } from "./listeners.ts";

/** As in /proc/PID/comm. */
const nameCharactersMax = 15;

type OwnedSocket = Pick<TcpListener, "inode" | "uid" | "cgroup">;

/** `nat`: where this host's NAT passes a TCP connection. `udp`: where the clients send their datagrams. */
export type ServerEnd =
  | { readonly via: "socket"; readonly socket: OwnedSocket & Pick<TcpListener, "localPort"> }
  | { readonly via: "nat" | "udp"; readonly address: IpAddress; readonly port: number };

/** @param ends of the connections at one port. Returns "" if the program is not known. */
export function programAt(ends: readonly ServerEnd[]): string {
  // A socket that its process has closed has no inode.
  const end = ends.find((each) => each.via !== "socket" || each.socket.inode !== 0);
  if (end === undefined) return "";
  const program =
    end.via === "socket"
      ? programOfSocket({ ...end.socket, cgroup: cgroupOfServer(end.socket.localPort) })
      : end.via === "nat"
        ? programBehind({ ...end, protocol: "tcp" })
        : programOfDatagrams(end);
  return program.replaceAll(/\p{Cc}/gu, "?");
}

/** An accepted socket has the cgroup of its listener. */
function cgroupOfServer(port: number): bigint | undefined {
  using diag = openSockDiag();
  const [cgroup, ...others] = new Set(
    listTcpListeners(diag).flatMap((each) => (each.localPort === port ? [each.cgroup] : [])),
  );
  return others.length === 0 ? cgroup : undefined;
}

function programOfSocket({ inode, uid, cgroup }: OwnedSocket): string {
  const network = networkIdOf("self");
  const processes = listProcesses().filter(({ pid }) => networkIdOf(pid) === network);
  const owner = socketOwners(processes)(inode);
  if (owner !== undefined) return nameOf(owner);
  const hidden = processes.filter(({ pid }) => socketInodesOf(pid, 1) === undefined);
  const ofGroup = hidden.filter(({ pid }) => cgroup !== undefined && cgroupOf(pid) === cgroup);
  const ofUser = (ofGroup.length > 0 ? ofGroup : hidden).filter(({ pid }) => uidOf(pid) === uid);
  // A server may have changed its user after it opened the socket.
  const [name = "", ...others] = new Set((ofUser.length > 0 ? ofUser : ofGroup).map(nameOf));
  return others.length === 0 ? name : "";
}

function programBehind(target: ServicePort): string {
  const listener = { ...target, via: "dnat", target: target.address, targetPort: target.port } as const;
  const owner = readListenerPrograms()(listener);
  return owner === undefined ? `the server at ${target.address}` : nameOf(owner);
}

function programOfDatagrams({ address, port }: Omit<ServicePort, "protocol">): string {
  using diag = openSockDiag();
  using netfilter = openConntrack();
  const found = listListeners({ diag, netfilter }).filter(
    (each) => each.protocol === "udp" && each.port === port && listensAt(each, address),
  );
  const rule = found.find((each) => each.via === "dnat");
  if (rule !== undefined) return programBehind({ protocol: "udp", address: rule.target, port: rule.targetPort });
  const socket = listUdpListeners(diag).find(({ inode }) =>
    found.some((each) => each.via === "socket" && each.inode === inode),
  );
  return socket === undefined ? "" : programOfSocket(socket);
}

/** Node.js gives its process the name of its first thread: "MainThread" in version 24, and "node-MainThread" in 26. */
function nameOf({ pid, program }: Process): string {
  return program.endsWith("MainThread")
    ? basename(commandLineOf(pid).split(" ")[0] ?? "").slice(0, nameCharactersMax)
    : program;
}
