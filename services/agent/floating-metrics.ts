/** Metrics and readiness of an agent for floating addresses. */
import { Registry } from "prom-client";
import type { FloatingAgent } from "../../src/floating/floating-agent.ts";
import { lossCauses } from "../../src/floating/letting-go/causes.ts";
import { openOptionalPort } from "../../src/host/kernel/sockets/optional-port.ts";
import { type AdminOptions, serveAdmin } from "../../src/runtime/admin.ts";
import type { Logger } from "../../src/runtime/log.ts";
import { peerMetrics, readMetrics, type Sample } from "./peer-metrics.ts";

export function serveFloatingAdmin(
  listen: AdminOptions["listen"],
  agent: FloatingAgent,
  log: Logger,
): Promise<Disposable | AsyncDisposable> {
  const registry = floatingMetrics(agent);
  return openOptionalPort(listen.port, log, () => serveAdmin({ listen, ready: () => agent.troubles(), registry }));
}

export function floatingMetrics(agent: FloatingAgent, registry: Registry = new Registry()): Registry {
  const { gauge } = readMetrics(registry, "baton_floating");
  gauge("holder", "1 if this host holds the address", ["address"], () =>
    agent.addresses.map(({ address }) => [[address], Number(agent.roles.of(address) === "holder")]),
  );
  gauge(
    "connections_left",
    "Connections and UDP flows here of an address that this host does not hold",
    ["address"],
    () => agent.addresses.map(({ address }) => [[address], agent.roles.left(address)]),
  );
  gauge(
    "database_followed",
    "1 for a database whose clients would stay at the old primary",
    ["address", "port", "server"],
    () => agent.databases.current.map(({ address, port, server }) => [[address, String(port), server], 1]),
  );
  peerMetrics(registry, {
    up: () =>
      [...agent.surveyPeers()].flatMap(([address, peers]) =>
        peers.map((peer): Sample => [[address, peer.address], Number(peer.trouble === undefined)]),
      ),
    handed: () => agent.handedPackets().map((packets) => [[], Number(packets)]),
    letGo: () =>
      agent.addresses.flatMap(({ address }) =>
        lossCauses.map((cause): Sample => [[address, cause], agent.lossLog.total(address, cause)]),
      ),
  });
  return registry;
}
