/** Consequences of a remap that the operator should know before it starts, but that are no reason to refuse it. */
import type { RemapPolicy } from "../api/policy.ts";
import { type Port, partsOfPort } from "../flow/port.ts";
import { placementOf } from "./address-remaps.ts";
import type { Edge } from "./edge.ts";
import type { Proposal } from "./proposal.ts";
import { watchRemarks } from "./watching.ts";

export function remarksOf(proposal: Proposal, edge: Edge): string[] {
  const { policy, remaps } = proposal;
  const staying = policy.ports === undefined ? (placementOf(remaps).ports ?? []) : [];
  return [
    ...edge.remarks(proposal),
    ...staying.map(({ port, instance }) => `${port} has a mapping of its own, and stays at ${instance}`),
    ...directRemarks(policy),
    ...sourceRemarks(proposal),
    ...untrackedRemarks(proposal),
    ...tableRemarks(proposal),
    ...watchRemarks(proposal, proposal.world),
  ];
}

/** The moving ports at which the source's agent can't see flows. */
export function untrackedPortsOf({ address, source, policy, world }: Proposal): readonly Port[] {
  const ports = world.agents.get(source)?.status.untracked?.find((report) => report.address === address)?.ports ?? [];
  return ports.filter((port) => policy.ports?.includes(port) ?? true);
}

function untrackedRemarks(proposal: Proposal): string[] {
  const ports = untrackedPortsOf(proposal);
  if (ports.length === 0) return [];
  const found = `baton can't count the flows of ${ports.join(", ")}, because a firewall rule of ${proposal.source} exempts them from connection tracking`;
  const isUdp = ports.some((port) => partsOfPort(port).protocol === "udp");
  return [isUdp ? `${found}: a UDP flow stays only if ${proposal.source} sends in it during the switch` : found];
}

function tableRemarks({ source, target, world }: Proposal): string[] {
  return [source, target].flatMap((instance) => {
    const entries = world.agents.get(instance)?.status.tracking?.neededEntries;
    if (entries === undefined) return [];
    return `${instance} will refuse the remap, because its connection table is too small: run  baton doctor --fix  there, which sets net.netfilter.nf_conntrack_max=${entries}`;
  });
}

function sourceRemarks({ address, source, policy, world, holdings }: Proposal): string[] {
  const hello = world.agents.get(source)?.hello;
  const resets = !policy.follow || (policy.deadlineMs !== undefined && policy.onDeadline === "cut");
  const remarks: string[] = [];
  if (resets && hello !== undefined && hello.resetsConnections !== true)
    remarks.push(
      `the kernel of ${source} can't reset connections: connections that are cut are reset at their next packet instead`,
    );
  if (!policy.offlineSource) return remarks;
  const others = holdings.heldBy(source).filter((held) => held !== address);
  if (others.length > 0)
    remarks.push(`${source} also holds ${others.join(", ")}: it is taken offline only after they have moved`);
  const shards = world.agents.get(source)?.status.hosting?.shards.length ?? 0;
  if (shards > 0)
    remarks.push(
      `${source} hosts ${shards} shards of the flow table: it is taken offline only after other trackers have taken them over`,
    );
  return remarks;
}

/** Consequences of direct return for the target. */
function directRemarks(policy: RemapPolicy): string[] {
  if (!policy.follow || policy.returnPath !== "direct" || policy.unknown !== "reset") return [];
  return ["the target sees no replies of old connections, so a connection that the trackers don't know is reset"];
}
