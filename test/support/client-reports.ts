/** Lets fake agents report the clients of an address that has moved. Tests of drains break a host only through this file. */
import { ip } from "./fake-cluster.ts";
import { flowPort } from "./fake-node.ts";
import type { SimulatedCluster } from "./simulated-cluster.ts";

/**
 * What new clients meet at a host. The old host has served them before.
 * - `absent`: none has come yet, as when all keep their connections.
 */
export type NewClients = "served" | "refused" | "absent";

const reportMs = 500;
const visit = { client: ip("198.51.100.7"), port: flowPort };

/** Gives every agent a server. From now on each reports what `clientsAt` returns for it, as the target of a remap. */
export function reportClients(cluster: SimulatedCluster, clientsAt: (host: string) => NewClients): void {
  for (const node of cluster.agents) {
    node.listeners = [{ port: flowPort, address: ip("0.0.0.0") }];
    const status = node.status.bind(node);
    node.status = () => {
      const clients = clientsAt(node.name);
      const source = { stage: "judging" as const, known: [visit], strays: [] };
      const failures = clients === "refused" ? [{ ...visit, fate: clients }] : [];
      const target = { wasAsked: clients !== "absent", hasServed: clients === "served", failures };
      const visits = (node.agentState?.visitWatches ?? []).map(({ address, generation, isSource }) => ({
        ...{ address, generation },
        ...(isSource ? { source } : { target }),
      }));
      return { ...status(), ...(visits.length > 0 && { visits }) };
    };
  }
  cluster.clock.every(reportMs, () => {
    for (const node of cluster.agents) node.report();
  });
}
