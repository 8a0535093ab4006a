/** The services and connections of IPVS, the kernel's load balancer, from /proc/net. */
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { type IpAddress, ipAddressFromBytes } from "../../core/flow/address.ts";
import type { ConntrackRecord } from "../../core/flow/observe.ts";
import type { VirtualService } from "../dataplane/agent/rule-scope.ts";

/** With the value 1, connection tracking keeps an entry for each connection that IPVS begins from then on. */
export const ipvsTrackingPath = "net/ipv4/vs/conntrack";

export interface IpvsService {
  readonly service: VirtualService;
  /** Whether IPVS translates the destination for a real server. With its other methods, replies bypass this host. */
  readonly translates: boolean;
}

/** The tuples are those that connection tracking has for such a connection. */
export interface IpvsConnection extends Pick<ConntrackRecord, "protocol" | "original" | "reply"> {
  /** False for TCP connections that are opening or have begun to close. */
  readonly established: boolean;
  readonly expiresSeconds: number;
}

const protocolOf = { TCP: "tcp", UDP: "udp" } as const;
const serviceLine = /^(?:(TCP|UDP) +\[?([0-9a-f:]+?)\]?:([0-9a-f]{4})|FWM +([0-9a-f]{8})) .*\n((?: +->.*\n)+)/gim;
const end = "([0-9a-f:]+) +([0-9a-f]{4}) +";
const connectionLine = new RegExp(`^(TCP|UDP) +${end}${end}${end}(\\S+) +(\\d+)`, "gim");

/** Empty if the kernel has not loaded IPVS. */
export function listIpvsServices(): readonly IpvsService[] {
  try {
    return parseIpvsServices(readFileSync("/proc/self/net/ip_vs", "latin1"));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
    throw error;
  }
}

/** Leaves out services without real servers. */
export function parseIpvsServices(text: string): IpvsService[] {
  return Array.from(text.matchAll(serviceLine), ([, name, address = "", port = "", mark, servers = ""]) => ({
    service:
      mark === undefined
        ? { protocol: protocolOf[name as "TCP" | "UDP"], address: addressOf(address), port: hex(port) }
        : { mark: hex(mark) },
    translates: servers.includes(" Masq "),
  }));
}

/** This is not a consistent snapshot: a connection may be missing if others begin or end meanwhile. */
export async function listIpvsConnections(signal: AbortSignal): Promise<Iterable<IpvsConnection>> {
  return parseIpvsConnections(await readFile("/proc/self/net/ip_vs_conn", { encoding: "latin1", signal }));
}

/** Leaves out the templates of persistent services, which have no client port. */
export function* parseIpvsConnections(text: string): Generator<IpvsConnection> {
  for (const [, name, ...fields] of text.matchAll(connectionLine)) {
    const endAt = (index: number) => ({ address: addressOf(fields[index] ?? ""), port: hex(fields[index + 1] ?? "") });
    const [client, service, server] = [endAt(0), endAt(2), endAt(4)];
    if (client.port === 0) continue;
    const tuple = (from: typeof client, to: typeof client) => ({
      source: from.address,
      sourcePort: from.port,
      destination: to.address,
      destinationPort: to.port,
    });
    yield {
      protocol: protocolOf[name as "TCP" | "UDP"],
      original: tuple(client, service),
      reply: tuple(server, client),
      established: fields[6] === "ESTABLISHED" || fields[6] === "UDP",
      expiresSeconds: Number(fields[7]),
    };
  }
}

/** The kernel writes all digits of an address. */
function addressOf(digits: string): IpAddress {
  return ipAddressFromBytes(Buffer.from(digits.replaceAll(":", ""), "hex"));
}

function hex(digits: string): number {
  return Number.parseInt(digits, 16);
}
