/** Lists whom this host has lately served, from its sockets and its tracking entries. They reach back before any watch. */
import type { PastConnections } from "../../core/clients/baseline.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { ConntrackRecord } from "../../core/flow/observe.ts";
import type { Port } from "../../core/flow/port.ts";
import { conntrackUsage, endedEntrySeconds, openConntrack, streamConntrack } from "../kernel/conntrack/conntrack.ts";
import { scanTcpSockets } from "../kernel/sockets/socket-scan.ts";

type Listed = PastConnections & { readonly address: IpAddress };

/** A listing ends after this many sockets, and as many tracking entries. They are a random sample. */
const listedMax = 4_096;
/** IPS_SEEN_REPLY and IPS_ASSURED. A TCP entry is assured once its handshake is complete. */
const status = { seenReply: 2, assured: 4 } as const;
/** Linux has no setting for this time. */
const timeWaitMs = 60_000;
const afterHandshake = ["ESTABLISHED", "FIN_WAIT1", "FIN_WAIT2", "CLOSE_WAIT", "LAST_ACK", "TIME_WAIT"] as const;

/** By the host's address: the open connections at these ports, and those that have ended in the last minute or two. */
export function listPastConnections(ports: readonly Port[]): ReadonlyMap<IpAddress, readonly PastConnections[]> {
  const ofSockets: Listed[] = [];
  const sockets = scanTcpSockets({ states: afterHandshake }, ({ local, remote, localPort, state, expiresInMs }) => {
    const end = state === "TIME_WAIT" ? { ended: { agoMs: timeWaitMs - expiresInMs, table: "sockets" as const } } : {};
    ofSockets.push({ address: local, sender: remote, port: `tcp/${localPort}`, count: 1, ...end });
  });
  for (const _ of sockets) if (ofSockets.length >= listedMax) break;
  const wanted = new Set(ports);
  const all = [...ofSockets, ...tracked()].filter(
    ({ port, address, sender }) => wanted.has(port) && sender !== address,
  );
  return Map.groupBy(all, ({ address }) => address);
}

function* tracked(): Generator<Listed> {
  if (!conntrackUsage()?.count) return;
  const keptSeconds = endedEntrySeconds();
  using netfilter = openConntrack();
  let listed = 0;
  for (const records of streamConntrack(netfilter))
    for (const record of records) {
      if (++listed > listedMax) return;
      const { protocol, original } = record;
      if ((record.status & (protocol === "udp" ? status.seenReply : status.assured)) === 0) continue;
      const agoMs = endedAgoMs(record, keptSeconds);
      yield {
        address: original.destination,
        sender: original.source,
        port: `${protocol}/${original.destinationPort}`,
        count: 1,
        ...(agoMs !== undefined && { ended: { agoMs, table: "tracking" } }),
      };
    }
}

/** Undefined for an open connection, and for a lasting UDP flow. */
function endedAgoMs(record: ConntrackRecord, keptSeconds: ReturnType<typeof endedEntrySeconds>): number | undefined {
  const { protocol, tcpState, timeoutSeconds } = record;
  const kind = protocol === "udp" && (record.status & status.assured) === 0 ? protocol : tcpState;
  if (timeoutSeconds === undefined || (kind !== "udp" && kind !== "TIME_WAIT" && kind !== "CLOSE")) return undefined;
  return timeoutSeconds > keptSeconds[kind] ? undefined : (keptSeconds[kind] - timeoutSeconds) * 1_000;
}
