/** Decides which TCP connections in the table of IPVS depend on this host. Pure. */
import { createHash } from "node:crypto";
import type { IpAddress } from "../../core/flow/address.ts";
import {
  type ConntrackRecord,
  innerEnds,
  isTranslatedByIpvs,
  socketEnds,
  type Tuple,
} from "../../core/flow/observe.ts";
import type { TcpConnections } from "../../host/connections/open-connections.ts";
import type { IpvsService } from "../../host/dataplane/nft/virtual-services.ts";
import { type IpvsConnection, realServerOf } from "../../host/kernel/ipvs.ts";

/** What the kernel says about one floating address. Connections are named by {@link tcpElement}. */
export interface IpvsFacts {
  readonly services: readonly IpvsService[];
  /** The real servers that are this host itself. */
  readonly localServers: ReadonlySet<IpAddress>;
  /** The entries that the sync daemon has copied to this host, and that count as this host's connections. */
  readonly inherited: ReadonlySet<string> | "all";
  readonly disowned: ReadonlySet<string>;
}

/** The connection of a client's packet, as an element of a set of flows. */
export function tcpElement({ destination, source, sourcePort, destinationPort }: Tuple): string {
  return `${destination} . ${source} . tcp . ${sourcePort} . ${destinationPort}`;
}

export const isOpenEntry = ({ tcpState = "NONE" }: IpvsConnection): boolean =>
  tcpState !== "NONE" && tcpState !== "TIME_WAIT" && tcpState !== "CLOSE";

export function dependsOnHost(entry: IpvsConnection, facts: IpvsFacts): boolean {
  const server = isOpenEntry(entry) ? realServerOf(facts.services, entry) : undefined;
  // Without NAT a local server has a socket at the floating address, which counts instead.
  if (server === undefined || (!server.translates && facts.localServers.has(server.address))) return false;
  const element = tcpElement(entry.original);
  return !facts.disowned.has(element) && (!entry.isCopy || facts.inherited === "all" || facts.inherited.has(element));
}

/**
 * The translated connections of an address with those of IPVS, each of them once. A tracking entry of IPVS outlives its
 * connection, so it does not count by itself. But only that entry knows whether the host masquerades.
 */
export function withIpvs(
  { sockets, translated }: TcpConnections,
  entries: readonly IpvsConnection[],
): Record<"others" | "ofIpvs", readonly ConntrackRecord[]> {
  const others = translated.filter((record) => !isTranslatedByIpvs(record));
  if (entries.length === 0) return { others, ofIpvs: [] };
  const tracked = new Map(translated.filter(isTranslatedByIpvs).map((record) => [tcpElement(record.original), record]));
  const ofSockets = new Set(sockets.map(socketEnds));
  // A listing may have an entry twice.
  const unique = new Map(entries.map((entry) => [tcpElement(entry.original), entry]));
  const records = Array.from(unique, ([element, entry]) => tracked.get(element) ?? recordOf(entry));
  return { others, ofIpvs: records.filter((record) => !ofSockets.has(innerEnds(record, "in"))) };
}

export function recordOf({ protocol, original, reply, tcpState, expiresSeconds }: IpvsConnection): ConntrackRecord {
  const id = -1 - createHash("sha256").update(tcpElement(original)).digest().readUIntBE(0, 6);
  return {
    event: "update",
    protocol,
    original,
    reply,
    tcpState,
    status: 0,
    mark: 0,
    id,
    timeoutSeconds: expiresSeconds,
  };
}
