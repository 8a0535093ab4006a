/** Metrics of an agent on a Kubernetes node. */
import { Registry } from "prom-client";
import type { LossCause } from "../../src/floating/letting-go/causes.ts";
import type { NodeAgent } from "../../src/kubernetes/node-agent.ts";
import { peerMetrics, readMetrics, type Sample } from "./peer-metrics.ts";

const causes = ["peer-dead", "peer-filter", "replies-lost"] as const satisfies readonly LossCause[];

export function kubernetesMetrics(agent: NodeAgent): Registry {
  const registry = new Registry();
  const { gauge, counter } = readMetrics(registry, "baton_kubernetes");
  const { kernel, tallies, api } = agent;
  const one = (value: number | boolean): Sample[] => [[[], Number(value)]];
  gauge("supported", "0 if baton can't work with this node's proxy", [], () => one(agent.state !== "unsupported"));
  gauge("addresses", "Addresses whose connections baton keeps", [], () => one(kernel.addresses.size));
  gauge("claims", "Addresses that this node claims", [], () => one(kernel.claimed.size));
  gauge("api_up", "1 while the agent watches Services and Leases", [], () => one(agent.isConnected));
  counter("api_writes_total", "Attempts to write a Lease or an event", [], () => one(api.writes));
  counter("kept_connections_total", "Connections and UDP flows that this node has kept in moves", [], () =>
    [...tallies.totals.kept.values()].flatMap(one),
  );
  peerMetrics(registry, {
    // Only for this node's claims, because each node would otherwise have a series for every claim of the cluster.
    up: () => {
      const { dead } = kernel.heartbeats;
      return [...kernel.claimed].flatMap((address) =>
        (kernel.claimants.asked.get(address) ?? []).map((peer): Sample => [[address, peer], Number(!dead.has(peer))]),
      );
    },
    handed: () => one(kernel.tables.handedPackets()),
    letGo: () =>
      causes.flatMap((cause) =>
        [...tallies.totals[cause]].map(([address, count]): Sample => [[address, cause], count]),
      ),
  });
  return registry;
}
