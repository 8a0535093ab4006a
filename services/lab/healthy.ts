/**
 * Waits until the coordinators see a working cluster: every instance and gateway is connected, every gateway has the
 * newest address table, and the first public addresses are mapped.
 */

import { BatonClient } from "../../src/cluster/rpc/client/baton-client.ts";
import { CallFailed } from "../../src/cluster/rpc/client/failover.ts";
import { gatewaysEdge } from "../../src/core/api/edge.ts";
import { sleep } from "../../src/runtime/retry.ts";
import { outsideEndpoints } from "./config-files.ts";
import type { OpenLab } from "./directory.ts";
import { labAddresses } from "./foreign/addresses.ts";
import { LabError } from "./lab-error.ts";
import { hostsOf } from "./plan.ts";

const pollMs = 150;

export async function untilHealthy(lab: OpenLab, timeoutMs: number, signal: AbortSignal): Promise<void> {
  using coordinators = new BatonClient(outsideEndpoints(lab.plan, lab.directory), { requestedBy: "lab", signal });
  const endMs = performance.now() + timeoutMs;
  for (;;) {
    const faults = await faultsOf(lab, coordinators);
    if (faults.length === 0) return;
    if (performance.now() >= endMs)
      throw new LabError(`the cluster is not healthy after ${timeoutMs / 1000} s: ${faults.join("; ")}`);
    await sleep(pollMs, signal);
  }
}

async function faultsOf(lab: OpenLab, coordinators: BatonClient): Promise<readonly string[]> {
  try {
    const instances = new Map((await coordinators.listInstances()).map((instance) => [instance.name, instance]));
    const gateways = new Map((await coordinators.listGateways()).map((gateway) => [gateway.name, gateway]));
    const addresses = new Set<string>((await coordinators.listAddresses()).map(({ address }) => address));
    const missing = labAddresses(lab.plan).filter(({ address }) => !addresses.has(address));
    // The coordinators add the addresses of the gateways by themselves.
    for (const { address, instance, ...edge } of missing)
      if (edge.edge !== gatewaysEdge) await coordinators.addAddress(address, instance, undefined, edge);
    return [
      ...hostsOf(lab.plan, "instance").flatMap(({ name }) =>
        instances.get(name)?.connected === true ? [] : [`${name} is not connected`],
      ),
      ...hostsOf(lab.plan, "gateway").flatMap(({ name }) =>
        gateways.get(name)?.current === true ? [] : [`${name} does not have the newest address table`],
      ),
      ...missing.map(({ address }) => `${address} is not mapped`),
      ...(lab.plan.options.trackers === 0 ? await hostingFaults(coordinators) : []),
    ];
  } catch (error) {
    if (error instanceof CallFailed) return [error.message];
    throw error;
  }
}

/** An agent is ready before its tracker has started. */
async function hostingFaults(coordinators: BatonClient): Promise<readonly string[]> {
  const waiting = (await coordinators.listShards()).filter(({ state, complete }) => state !== "serving" || !complete);
  return waiting.length === 0 ? [] : [`${waiting.length} shards are not ready`];
}
