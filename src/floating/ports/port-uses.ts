/** Finds out which program uses each port of an address on this host, and whether keeping its connections is safe. */

import { basename } from "node:path";
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import { partsOfPort } from "../../core/flow/port.ts";
import { formatInterval, type PortRange } from "../../core/flow/port-range.ts";
import { everyPort } from "../../core/serving/judge.ts";
import { firstEphemeralPort, isHousekeepingPort } from "../../core/serving/server-ports.ts";
import { findLateServers, type LateServer } from "../../host/connections/late-servers.ts";
import { readCandidates, readListenerPrograms } from "../../host/connections/listener-programs.ts";
import {
  type HostListener,
  type HostSockets,
  listensAt,
  listListeners,
  readEphemeralPorts,
} from "../../host/connections/listeners.ts";
import { kindOf } from "../../host/databases/kinds.ts";
import { addressesBeside, commandLineOf, listProcesses, type Process } from "../../host/kernel/processes.ts";
import { readSysctl } from "../../host/kernel/sysctl.ts";
import type { PortUse } from "./port-list.ts";
import { isKnownProgram, type Judgement, judgeProgram } from "./programs.ts";

type Judged = HostListener & Judgement & { readonly program: string; readonly isUnidentified?: boolean };

/**
 * Reads the host once. The result lists each port once, sorted by number.
 * @param infers takes the likely program if a listener's process is hidden. That alone is no reason to keep a port.
 * @throws KernelError
 */
export function readPortUses(sockets: HostSockets, { infers = false } = {}): (address: IpAddress) => PortUse[] {
  const listeners = judgeListeners(sockets, infers);
  const isEphemeral = readEphemeralPorts();
  const late = findLateServers(sockets.diag);
  const held = late.length === 0 ? [] : addressesBeside("self");
  return (address) => {
    const coming = held.includes(address) ? [] : late.flatMap((server) => comingListeners(server, address));
    const own = [...listeners.filter((each) => listensAt(each, address)), ...coming].sort((a, b) => a.port - b.port);
    // Proxies and DNS servers send their own queries from such sockets. QUIC has a TCP listener with the same number.
    const isClientSocket = (each: Judged): boolean =>
      each.via === "socket" &&
      each.address !== address &&
      // A query's socket may have closed before its program was found.
      (each.isQuery
        ? each.isSafe || each.isUnidentified === true
        : each.isSafe && isEphemeral(each.protocol, each.port)) &&
      !own.some(({ protocol, port }) => protocol === "tcp" && port === each.port);
    const servers = own.filter((each) => !isClientSocket(each));
    const uses = Array.from(Map.groupBy(servers, rangeOf), ([port, sharing]) => useOf(port, sharing));
    return familyOf(address) === 6 && uses.some(({ isSafe }) => isSafe) ? [...uses, outgoingUse()] : uses;
  };
}

/** The listeners that the server will have when this host gets the address. */
function comingListeners({ program, ports }: LateServer, address: IpAddress): Judged[] {
  return ports.map(partsOfPort).map(({ protocol, number: port }) => {
    const listener = { via: "socket", protocol, address, port, inode: 0 } as const;
    return { ...listener, ...judgeProgram(program, listener, []), program };
  });
}

/** The ports that the kernel gives to outgoing TCP connections. */
export function readOutgoingPorts(): { readonly range: PortRange; readonly mayHaveServers: boolean } {
  const numbers = readSysctl("net/ipv4/ip_local_port_range")?.split(/\s+/).map(Number) ?? [];
  const [from = firstEphemeralPort, to = 60_999] = numbers;
  return { range: `tcp/${formatInterval({ from, to })}`, mayHaveServers: from < firstEphemeralPort };
}

/** Linux prefers the newest IPv6 address as a source, so a proxy usually connects to its servers from the floating one. */
function outgoingUse(): PortUse {
  const { range, mayHaveServers } = readOutgoingPorts();
  const use = { port: range, program: "any", isOutgoing: true };
  if (mayHaveServers) return { ...use, isSafe: false, reason: "outgoing connections, but servers may listen there" };
  return { ...use, isSafe: true, reason: "outgoing connections" };
}

function judgeListeners(sockets: HostSockets, infers: boolean): Judged[] {
  const processOf = readListenerPrograms();
  // A pooler may reach its database by a Unix socket or in a container, so every process counts.
  const databases = listProcesses().flatMap(
    ({ pid, program }) => kindOf(program, () => commandLineOf(pid))?.name ?? [],
  );
  const candidatesOf = infers ? readCandidates(sockets.diag) : () => [];
  const likely = (listener: HostListener): string | undefined => {
    const known = candidatesOf(listener).filter(isKnownProgram);
    return known.find((program) => !judgeProgram(program, listener, databases).isSafe) ?? known[0];
  };
  return listListeners(sockets).map((listener) => {
    const program = listener.via === "ipvs" ? "IPVS" : (nameOf(processOf(listener)) ?? likely(listener));
    // systemd has the socket until the first client starts the server.
    const isUnidentified = program === undefined || program === "systemd";
    const otherwise = listener.via === "dnat" ? `NAT to ${listener.target}` : "unknown";
    // A process chooses its own name, and the name goes to a terminal.
    const shown = program?.replace(/\p{Cc}/gu, "?") ?? otherwise;
    return { ...listener, ...judgeProgram(program, listener, databases), program: shown, isUnidentified };
  });
}

/** Node.js names its main thread, and that name replaces the program's. */
function nameOf(process: Process | undefined): string | undefined {
  if (!process?.program.endsWith("MainThread")) return process?.program;
  return basename(commandLineOf(process.pid).split(" ")[0] ?? "");
}

export function rangeOf({ protocol, port }: HostListener): PortRange {
  return `${protocol}/${port === everyPort ? "1-65535" : port}`;
}

/** A port is safe only if all its listeners are. */
function useOf(port: PortRange, listeners: readonly Judged[]): PortUse {
  const unsafe = listeners.filter(({ isSafe }) => !isSafe);
  const joined = (texts: readonly string[]): string => [...new Set(texts)].join(", ");
  return {
    port,
    program: joined(listeners.map(({ program }) => program)),
    isSafe: unsafe.length === 0,
    reason: joined((unsafe.length > 0 ? unsafe : listeners).map(({ reason }) => reason)),
    isUnidentified: unsafe.length > 0 && unsafe.every(({ isUnidentified }) => isUnidentified),
    isHousekeeping: listeners.every((each) => isHousekeepingPort(each.protocol, each.port)),
  };
}
