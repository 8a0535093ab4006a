/** The services and connections of IPVS, the kernel's load balancer, from /proc/net. */
import { existsSync, readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { type IpAddress, ipAddressFromBytes } from "../../core/flow/address.ts";
import {
  type ConntrackRecord,
  type ConntrackTcpState,
  isTranslatedByIpvs,
  reversed,
  type Tuple,
} from "../../core/flow/observe.ts";
import { type IpvsService, mayTake, type RealServer } from "../dataplane/nft/virtual-services.ts";

/** With the value 1, connection tracking keeps an entry for each connection that IPVS begins from then on. */
export const ipvsTrackingPath = "net/ipv4/vs/conntrack";

/** The tuples are those that connection tracking would have if IPVS used NAT. */
export type IpvsEnds = Pick<ConntrackRecord, "protocol" | "original" | "reply">;

export interface IpvsConnection extends IpvsEnds {
  /** Absent for UDP. Without NAT, IPVS sees only the client's FIN, so an ended connection stays in `FIN_WAIT`. */
  readonly tcpState?: ConntrackTcpState | undefined;
  /** The sync daemon has copied the entry from another host. */
  readonly isCopy: boolean;
  readonly expiresSeconds: number;
}

const servicesFile = "/proc/self/net/ip_vs";
/** Has all entries, also without a sync daemon. */
const connectionsFile = "/proc/self/net/ip_vs_conn_sync";
const ftpPort = 21;
const protocolOf = { TCP: "tcp", UDP: "udp" } as const;
const serviceLine = /^(?:(TCP|UDP) +\[?([0-9a-f:]+?)\]?:([0-9a-f]{4})|FWM +([0-9a-f]{8})) .*\n((?: +->.*\n)+)/gim;
const serverLine = /-> \[?([0-9a-f:]+?)\]?:([0-9a-f]{4}) +(\w+)/gi;
const end = "([0-9a-f:]+) +([0-9a-f]{4}) +";
const connectionLine = new RegExp(`^(TCP|UDP) +${end}${end}${end}(\\S+) +(LOCAL|SYNC) +(\\d+)`, "gim");
/** The other states have the same names in connection tracking. */
const renamedStates: Readonly<Record<string, ConntrackTcpState>> = { SYNACK: "SYN_RECV", LISTEN: "NONE" };

/** Whether the kernel has loaded IPVS. */
export function hasIpvs(): boolean {
  return existsSync(servicesFile);
}

/** Empty if the kernel has not loaded IPVS. */
export function listIpvsServices(): readonly IpvsService[] {
  return hasIpvs() ? parseIpvsServices(readFileSync(servicesFile, "latin1")) : [];
}

/** Leaves out services without real servers. */
export function parseIpvsServices(text: string): IpvsService[] {
  return Array.from(text.matchAll(serviceLine), ([, name, address = "", port = "", mark, servers = ""]) => ({
    service:
      mark === undefined
        ? { protocol: protocolOf[name as "TCP" | "UDP"], address: addressOf(address), port: hex(port) }
        : { mark: hex(mark) },
    servers: Array.from(servers.matchAll(serverLine), ([, server = "", serverPort = "", method]) => ({
      address: addressOf(server),
      port: hex(serverPort),
      translates: method === "Masq",
    })),
  }));
}

/**
 * Undefined if the server was removed. IPVS then drops the connection's packets. FTP's data connections have no service
 * of their own.
 */
export function realServerOf(services: readonly IpvsService[], connection: IpvsEnds): RealServer | undefined {
  const { protocol, original, reply } = connection;
  const takes = (port: number) =>
    services.filter(({ service }) => mayTake(service, original.destination, protocol, port));
  const own = takes(original.destinationPort);
  for (const { servers } of own.length > 0 ? own : takes(ftpPort)) {
    const server = servers.find(({ address }) => address === reply.source);
    if (server !== undefined) return server;
  }
  return undefined;
}

/**
 * The reply tuple of the tracking entry that baton adds for direct routing. Another port makes the entry count as translated.
 * The address must stay: otherwise a host with NAT routes IPVS's packet again, and delivers it to itself.
 */
export function directReply(original: Tuple): Tuple {
  return { ...reversed(original), sourcePort: 0xffff - original.destinationPort };
}

/** Returns a test of whether a connection's real server replies directly to the client. It reads the services at most once. */
export function directRouting(): (record: ConntrackRecord) => boolean {
  let services: readonly IpvsService[] | undefined;
  return (record) => {
    if (!isTranslatedByIpvs(record)) return false;
    const { source, sourcePort } = directReply(record.original);
    if (record.reply.source === source && record.reply.sourcePort === sourcePort) return true;
    services ??= listIpvsServices();
    return realServerOf(services, record)?.translates === false;
  };
}

/** This is not a consistent snapshot: a connection may be missing if others begin or end meanwhile. */
export async function listIpvsConnections(signal: AbortSignal): Promise<Iterable<IpvsConnection>> {
  return parseIpvsConnections(await readFile(connectionsFile, { encoding: "latin1", signal }));
}

/** Like {@link listIpvsConnections}, without a pause. */
export function dumpIpvsConnections(): Iterable<IpvsConnection> {
  return parseIpvsConnections(readFileSync(connectionsFile, "latin1"));
}

/** Leaves out the templates of persistent services, which have no client port. */
export function* parseIpvsConnections(text: string): Generator<IpvsConnection> {
  for (const [, name, ...fields] of text.matchAll(connectionLine)) {
    const endAt = (index: number) => ({ address: addressOf(fields[index] ?? ""), port: hex(fields[index + 1] ?? "") });
    const [client, service, server, state = ""] = [endAt(0), endAt(2), endAt(4), fields[6]];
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
      tcpState: name === "TCP" ? (renamedStates[state] ?? (state as ConntrackTcpState)) : undefined,
      isCopy: fields[7] === "SYNC",
      expiresSeconds: Number(fields[8]),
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
