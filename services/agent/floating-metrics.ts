/** Metrics and readiness of an agent for floating addresses. */
import { Registry } from "prom-client";
import { isDiskStalled } from "../../src/core/status/disk-trouble.ts";
import type { Health } from "../../src/core/status/judge.ts";
import type { FloatingConfig } from "../../src/floating/config.ts";
import type { FloatingAgent } from "../../src/floating/floating-agent.ts";
import { floatingFindings, pairHealth } from "../../src/floating/health.ts";
import { FloatingKernelReader } from "../../src/floating/kernel-reader.ts";
import { lossCauses } from "../../src/floating/letting-go/causes.ts";
import { openOptionalPort } from "../../src/host/kernel/sockets/optional-port.ts";
import { type AdminOptions, serveAdmin } from "../../src/runtime/admin.ts";
import { systemClock } from "../../src/runtime/clock.ts";
import { probeDisks } from "../../src/runtime/disk-watch.ts";
import { type HealthSource, healthGauge } from "../../src/runtime/health-gauge.ts";
import type { Logger } from "../../src/runtime/log.ts";
import { peerMetrics, readMetrics, type Sample } from "./peer-metrics.ts";

const healthReuseMs = 10_000;

export function serveFloatingAdmin(
  listen: AdminOptions["listen"],
  agent: FloatingAgent,
  config: FloatingConfig,
  log: Logger,
): Promise<Disposable | AsyncDisposable> {
  const registry = floatingMetrics(agent, new Registry(), hostHealth(agent, config, log));
  return openOptionalPort(listen.port, log, () => serveAdmin({ listen, ready: () => agent.troubles(), registry }));
}

function hostHealth(agent: FloatingAgent, config: FloatingConfig, log: Logger): HealthSource {
  const judge = async (): Promise<Health> => {
    const hasStalledDisk = isDiskStalled(await probeDisks([config.stateDirectory]));
    using kernelReader = new FloatingKernelReader();
    const settings = { ...config, floating: agent.wanted, served: agent.addresses };
    const readings = { surveyed: agent.surveyPeers(), databases: agent.databases.current };
    return pairHealth(floatingFindings(kernelReader, settings, readings), hasStalledDisk);
  };
  return { role: () => "host", judge, reuseMs: healthReuseMs, clock: systemClock, log };
}

/** `health`: absent in a cluster, whose leader gives the verdict. */
export function floatingMetrics(
  agent: FloatingAgent,
  registry: Registry = new Registry(),
  health?: HealthSource,
): Registry {
  healthGauge(registry, health);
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
