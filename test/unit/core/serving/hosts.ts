/** Reports of listeners for the tests of the judge and its users. */
import type { Port } from "../../../../src/core/flow/port.ts";
import { emptyStatus } from "../../../../src/core/node/status.ts";
import type { World } from "../../../../src/core/remap/world.ts";
import type { HostPorts } from "../../../../src/core/serving/judge.ts";
import { ip } from "../../cluster/rpc/remap-samples.ts";

/** `listeners`: "tcp/80 0.0.0.0" */
export function hostWith(listeners: readonly string[], latePorts: readonly Port[] = []): HostPorts {
  const parts = listeners.map((text) => text.split(" "));
  return { listeners: parts.map(([port, address = ""]) => ({ port: port as Port, address: ip(address) })), latePorts };
}

export function worldOf(hosts: Readonly<Record<string, HostPorts>>): World {
  const agents = Object.entries(hosts).map(
    ([name, ports]) => [name, { name, connected: true, faults: [], status: { ...emptyStatus, ...ports } }] as const,
  );
  return { agents: new Map(agents), gateways: new Map() };
}
