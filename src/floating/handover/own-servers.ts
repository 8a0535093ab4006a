/** Tells whether the servers that listened before this host's drain listen now. */
import type { Port } from "../../core/flow/port.ts";
import { includesPort, type PortRange } from "../../core/flow/port-range.ts";
import { verdictAt } from "../../core/serving/judge.ts";
import { findLateServers, latePortsOf } from "../../host/connections/late-servers.ts";
import { type HostSockets, listenerOf, listListeners } from "../../host/connections/listeners.ts";
import type { PriorityFloor } from "../../host/dataplane/floating/vrrp-rules.ts";
import type { Service } from "../planned/drain-request.ts";
import type { HandoverRecord } from "./record.ts";

export function withoutIgnored(services: readonly Service[], ignored: readonly PortRange[] = []): Service[] {
  return services.filter(({ protocol, port }) => !includesPort(ignored, protocol, port));
}

/** A server that binds an address only when its host has it counts while it runs. */
export function findStopped(sockets: HostSockets, services: readonly Service[]): Service[] {
  if (services.length === 0) return [];
  const listeners = listListeners(sockets).map(listenerOf);
  const lacking = (latePorts: readonly Port[]): Service[] =>
    services.filter(
      ({ address, protocol, port }) =>
        verdictAt({ listeners, latePorts }, { address, isPublic: true }, `${protocol}/${port}`) === "lacking",
    );
  // The search for such servers reads all processes.
  return lacking([]).length === 0 ? [] : lacking(latePortsOf(findLateServers(sockets.diag)));
}

/** There are none while a server is stopped here, because a peer with a failed check may still serve its clients. */
export function floorsInForce(sockets: HostSockets, record: HandoverRecord | undefined): readonly PriorityFloor[] {
  const { floors = [], servers = [] } = record ?? {};
  return floors.length > 0 && findStopped(sockets, servers).length === 0 ? floors : [];
}
