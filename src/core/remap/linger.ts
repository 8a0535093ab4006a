/**
 * How long a remap stays open after its last connection has ended (SPEC R4). That time serves clients that no count shows.
 * The remaps of a host's drain or resume wait the policy's `lingerMs` only if there may be such clients. Their requests
 * can't set that time, so a time that a user has given always stays.
 */
import { defaultUdpPolicy, staysWithOwner } from "../api/udp-policy.ts";
import { partsOfPort } from "../flow/port.ts";
import type { DrainReport } from "../node/status.ts";
import type { RemapRecord } from "./record.ts";

/** The reports of the two agents and the trackers' count catch up within this time. */
const shortLingerMs = 1_000;

export interface Linger {
  readonly ms: number;
  /** Why a host's drain waits the whole time. */
  readonly reason?: string;
}

/** `report`: what the source says about its connections. */
export function lingerOf(record: RemapRecord, report: DrainReport): Linger {
  const ms = record.policy.lingerMs;
  if (record.needsServersExcept === undefined) return { ms };
  const reason = whoMayReturn(record, report);
  return reason === undefined ? { ms: Math.min(ms, shortLingerMs) } : { ms, reason };
}

function whoMayReturn({ edge, policy, servedPorts = [] }: RemapRecord, report: DrainReport): string | undefined {
  // The gateways confirm a move, and a LAN learns of it from one packet. Routers and providers follow one by one.
  if (edge !== undefined && edge.name !== "lan") return "the network may still send clients to it";
  if (report.hasSynCookies === undefined) return "its agent does not report SYN cookies";
  if (report.hasSynCookies) return "a client may still complete a handshake with a SYN cookie";
  // A firewall may exempt a port from connection tracking. Its flows then show only when they carry a datagram.
  const udpPort = servedPorts.find((port) => {
    const { protocol, number } = partsOfPort(port);
    return protocol === "udp" && staysWithOwner(policy.udp ?? defaultUdpPolicy, number);
  });
  return udpPort && `a quiet client of ${udpPort} may return`;
}
