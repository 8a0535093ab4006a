/** Lets fake agents report the clients of an address that has moved. Tests of drains break a host only through this file. */
import type { AttemptCounts, PortCounts } from "../../src/core/clients/attempts.ts";
import type { Baseline } from "../../src/core/clients/baseline.ts";
import type { Port } from "../../src/core/flow/port.ts";
import { ip } from "./fake-cluster.ts";
import { flowPort } from "./fake-node.ts";
import type { SimulatedCluster } from "./simulated-cluster.ts";

/**
 * What new clients meet at a host. The old host has served them before.
 * - `absent`: none has come yet, as when all keep their connections.
 */
export type NewClients = "served" | "refused" | "absent";

const reportMs = 500;
const sender = ip("198.51.100.7");
const attempts = 20;

/** The counts of a target whose last attempts at the port have all met the same. */
export function countsOf(clients: NewClients | "unanswered", port: Port = flowPort): AttemptCounts {
  const fails = clients === "refused" || clients === "unanswered";
  const totals = { answered: clients === "served" ? attempts : 0, failed: fails ? attempts : 0 };
  const atPort: PortCounts = {
    ...{ port, ...totals, countedMs: 10_000, waiting: 0, open: 0, hasListener: true },
    rejected: clients === "refused" ? attempts : 0,
    failingMs: fails ? 10_000 : 0,
    failing: fails ? [{ sender, count: attempts }] : [],
  };
  return {
    reached: clients !== "absent",
    ...totals,
    isOverflowing: false,
    ports: clients === "absent" ? [] : [atPort],
  };
}

/** Of a source whose only client had an open connection. */
export const baseline: Baseline = {
  isShort: false,
  sinceMoveMs: 5_000,
  ports: [
    {
      ...{ port: flowPort, served: [sender], rate: { answered: 0, countedMs: 0 } },
      watched: { countedMs: 0, answered: 0, failed: 0, failing: [] },
    },
  ],
  arrivals: [],
};

/** Gives every agent a server. From now on each reports what `clientsAt` returns for it, as the target of a remap. */
export function reportClients(cluster: SimulatedCluster, clientsAt: (host: string) => NewClients): void {
  for (const node of cluster.agents) {
    node.listeners = [{ port: flowPort, address: ip("0.0.0.0") }];
    const status = node.status.bind(node);
    node.status = () => {
      const counts = countsOf(clientsAt(node.name));
      const { clientWatches = [], baselineWatches = [] } = node.agentState ?? {};
      return {
        ...status(),
        clients: clientWatches.map(({ address, generation }) => ({
          address,
          generation,
          reached: counts.reached,
          counts,
        })),
        baselines: baselineWatches.map(({ address, generation }) => ({ address, generation, ...baseline })),
      };
    };
  }
  cluster.clock.every(reportMs, () => {
    for (const node of cluster.agents) node.report();
  });
}
