/**
 * Finds the UDP clients that have been quiet since before a planned drain. A server's one socket does not show them, and baton's
 * rules note flows only during the drain. So the drain takes them from connection tracking, or waits until they have sent again.
 */

import { uptime } from "node:os";
import { defaultUdpPolicy } from "../../core/api/udp-policy.ts";
import { familyOf } from "../../core/flow/address.ts";
import type { Port } from "../../core/flow/port.ts";
import { socketOwners } from "../../host/connections/listener-programs.ts";
import { type HostListener, listListeners } from "../../host/connections/listeners.ts";
import { type FloatingAddress, familiesOf } from "../../host/dataplane/floating/layout.ts";
import { listProcesses } from "../../host/kernel/processes.ts";
import { SharedListings } from "../../host/kernel/shared-listings.ts";
import { listUnusedUdpSockets } from "../../host/kernel/sockets/sock-diag.ts";
import type { FloatingKernelReader } from "../kernel-reader.ts";
import { readLastRest } from "../planned/plans.ts";
import { sessionServersOf } from "./session-servers.ts";
import { adoptTrackedFlows, tracksQuietClients } from "./tracked-flows.ts";
import { knownFromMs } from "./watch-time.ts";

export interface QuietSettings {
  readonly stateDirectory: string;
  readonly udpIdleMs?: number | undefined;
}

/** The ports whose clients the rules don't all know yet, and the time until they do. */
export interface UdpWatch {
  readonly ports: readonly Port[];
  readonly waitMs: number;
}

/**
 * Call it when this host has the rules of a drain.
 * @param held the addresses that the drain moves
 * @throws KernelError
 */
export function findQuietClients(
  kernelReader: FloatingKernelReader,
  held: readonly FloatingAddress[],
  settings: QuietSettings,
): UdpWatch {
  const { netfilter } = kernelReader;
  const { udpIdleMs = defaultUdpPolicy.idleMs } = settings;
  const listeners = held.some(({ keep }) => keep === "planned") ? listListeners(kernelReader) : [];
  const nowMs = uptime() * 1_000;
  // An agent of version 0.6.0 notes no rest.
  const rest = readLastRest(settings) ?? { endedUptimeMs: nowMs, datagramUptimeMs: nowMs };
  const mayHaveClients = clientTestOf(kernelReader);
  const serving = held
    .map((entry) => ({ entry, servers: sessionServersOf(entry, listeners).filter(mayHaveClients) }))
    .filter(({ servers }) => servers.length > 0);
  const entries = serving.map(({ entry }) => entry);
  const tracked = familiesOf(entries).filter((family) => tracksQuietClients(netfilter, family));
  const listings = new SharedListings();
  using _shared = listings.share(entries.map(({ address }) => address));
  const unknown = serving.flatMap(({ entry: { address }, servers }) => {
    adoptTrackedFlows(netfilter, address, new Set(servers.map(({ port }) => port)), udpIdleMs, listings);
    const isTracked = tracked.includes(familyOf(address));
    return servers
      .filter(({ via }) => via === "ipvs" || !isTracked)
      .map((server) => ({ port: server.port, waitMs: knownFromMs(server, rest, udpIdleMs) - nowMs }))
      .filter(({ waitMs }) => waitMs > 0);
  });
  return {
    ports: [...new Set(unknown.map(({ port }): Port => `udp/${port}`))],
    waitMs: unknown.reduce((longest, { waitMs }) => Math.max(longest, waitMs), 0),
  };
}

/** A program's socket that has never received a datagram has no client. The test reads the host at its first call. */
function clientTestOf({ diag }: FloatingKernelReader): (server: HostListener) => boolean {
  let unused: ReadonlySet<number> | undefined;
  let ownerOf: ReturnType<typeof socketOwners> | undefined;
  return (server) => {
    unused ??= listUnusedUdpSockets(diag);
    if (server.via !== "socket" || !unused.has(server.inode)) return true;
    ownerOf ??= socketOwners(listProcesses());
    return ownerOf(server.inode) === undefined;
  };
}
