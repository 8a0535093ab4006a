/** Reads from the kernel who visits some addresses of this host, and whom the host has served there. */
import {
  type NotedVisit,
  type ServedVisit,
  type Visit,
  type VisitEvent,
  visitEvents,
} from "../../core/clients/visits.ts";
import type { AddressFamily, IpAddress } from "../../core/flow/address.ts";
import type { Port } from "../../core/flow/port.ts";
import type { Clock } from "../../runtime/clock.ts";
import { portOfElement } from "../dataplane/agent/untracked-ports.ts";
import { familyWords } from "../dataplane/nft/rule-family.ts";
import { visitSet } from "../dataplane/nft/visit-rules.ts";
import { conntrackUsage, openConntrack, streamConntrack } from "../kernel/conntrack/conntrack.ts";
import { KernelError } from "../kernel/kernel-error.ts";
import type { NetlinkSocket } from "../kernel/netlink/netlink.ts";
import { streamSetElements } from "../kernel/nftables/set-elements.ts";
import { addressFromRaw } from "../kernel/routing/rtnetlink.ts";
import { scanTcpSockets } from "../kernel/sockets/socket-scan.ts";

export type At<V extends Visit> = V & { readonly address: IpAddress };

/** A listing ends after this many sockets, and as many tracking entries. They are a random sample. */
const listedMax = 4_096;
/** IPS_ASSURED: the handshake was complete, or datagrams have gone both ways. */
const assured = 4;
const afterHandshake = ["ESTABLISHED", "FIN_WAIT1", "FIN_WAIT2", "CLOSE_WAIT", "LAST_ACK", "TIME_WAIT"] as const;

/** What the rules of visit-rules.ts have noted. Nothing while they are missing. */
export function readVisits(
  netfilter: NetlinkSocket,
  { table, family }: { readonly table: string; readonly family: AddressFamily },
  clock: Pick<Clock, "monotonicMs">,
): At<NotedVisit>[] {
  const visits = new Map<string, At<Visit> & { atMs: { asked: number } & Partial<Record<VisitEvent, number>> }>();
  try {
    for (const event of visitEvents) {
      const nowMs = clock.monotonicMs();
      for (const { key, ageMs } of streamSetElements(netfilter, table, visitSet(familyWords[family], event))) {
        const name = String.fromCharCode(...key);
        const visit = event === "asked" ? visitOf(key, family) : undefined;
        if (visit !== undefined) visits.set(name, { ...visit, atMs: { asked: 0 } });
        const times = visits.get(name)?.atMs;
        if (times !== undefined) times[event] = nowMs - ageMs;
      }
      if (visits.size === 0) break;
    }
  } catch (error) {
    if (error instanceof KernelError && error.errno === "ENOENT") return [];
    throw error;
  }
  return [...visits.values()];
}

function visitOf(key: Uint8Array, family: AddressFamily): At<Visit> | undefined {
  const bytes = family === 4 ? 4 : 16;
  const address = addressFromRaw(key.subarray(0, bytes));
  const client = addressFromRaw(key.subarray(bytes, 2 * bytes));
  const port = portOfElement(key.subarray(2 * bytes));
  return address && client && port && { address, client, port };
}

/** The visits of the open connections at these ports, and of those that have ended in the last minute or two. */
export function listServedVisits(ports: readonly Port[]): At<ServedVisit>[] {
  const ofSockets: At<ServedVisit>[] = [];
  const sockets = scanTcpSockets({ states: afterHandshake }, ({ local, remote, localPort, state }) => {
    ofSockets.push({ address: local, client: remote, port: `tcp/${localPort}`, hasEnded: state === "TIME_WAIT" });
  });
  for (const _ of sockets) if (ofSockets.length >= listedMax) break;
  const wanted = new Set(ports);
  return [...ofSockets, ...trackedVisits()].filter(({ port }) => wanted.has(port));
}

function* trackedVisits(): Generator<At<ServedVisit>> {
  if (!conntrackUsage()?.count) return;
  using netfilter = openConntrack();
  let listed = 0;
  for (const records of streamConntrack(netfilter))
    for (const { protocol, original, status, tcpState } of records) {
      if (++listed > listedMax) return;
      if (status & assured)
        yield {
          address: original.destination,
          client: original.source,
          port: `${protocol}/${original.destinationPort}`,
          hasEnded: tcpState === "TIME_WAIT",
        };
    }
}
