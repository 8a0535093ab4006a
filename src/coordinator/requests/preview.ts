/** Answers what a remap would do, from the leader's plan and the trackers' flows. */

import { isFailing } from "../../core/api/check.ts";
import type { Remap, RemapPreview } from "../../core/api/remap.ts";
import type { MoveRequest } from "../../core/api/requests.ts";
import { accept, type Result, reject } from "../../core/api/result.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { PortSelection } from "../../core/flow/port.ts";
import { resultsAt, withOwnChecks } from "../../core/remap/checks.ts";
import { expectedDeferrals } from "../../core/remap/deferred-checks.ts";
import { silentFlowRemarks } from "../../core/remap/listeners.ts";
import { lateRemarks, servingWarnings } from "../../core/remap/serving.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import type { RemapRequests } from "./remap-requests.ts";
import type { Snapshots } from "./snapshots.ts";

export interface FlowAges {
  readonly flows: number;
  /** The trackers have not counted all flows. */
  readonly flowsUnknown?: true;
  readonly medianAgeMs?: number;
  readonly oldestAgeMs?: number;
  /** The owner's ports of these flows, those with the most flows first. */
  readonly ports?: readonly string[];
}

export type CountFlows = (
  address: IpAddress,
  owner: string,
  signal: AbortSignal,
  part?: PortSelection,
) => Promise<FlowAges>;

interface PreviewParts {
  readonly remaps: RemapRequests;
  readonly cluster: ClusterState;
  readonly snapshots: Snapshots;
}

export async function previewRemap(
  request: MoveRequest,
  { remaps, cluster, snapshots }: PreviewParts,
  countFlows: CountFlows,
  signal: AbortSignal,
): Promise<Result<RemapPreview>> {
  const same = remaps.underWay(request);
  if (same !== undefined) return accept(previewOfRepeat(same));
  const asked = { ...request, requestedBy: "", idempotencyKey: "" };
  const plan = remaps.plan(asked);
  if (plan.source === "")
    return reject(plan.refusals[0] ?? { code: "INTERNAL", message: "the plan has neither a source nor a refusal" });
  const companions = remaps.companionsOf([asked]);
  const ofCompanions = companions.flatMap((other) =>
    remaps.plan(other).refusals.map(({ code, message }) => ({ code, message: `${other.address}: ${message}` })),
  );
  const { address, target } = request;
  const policy = withOwnChecks(request.policy, address, cluster.inventory);
  const snapshot = await snapshots.take(address);
  if (!snapshot.ok) return snapshot;
  const { ports = [], ...ages } = await countFlows(address, plan.source, signal, plan.moving).catch((): FlowAges => {
    signal.throwIfAborted();
    // The caller would take a tracker's error for that of the coordinator.
    return { flows: 0, flowsUnknown: true };
  });
  const { source, sourcePrivate, targetPrivate, channel, mtu, untrackedPorts } = plan;
  const route = sourcePrivate && targetPrivate && { ...plan, address, sourcePrivate, target, targetPrivate, policy };
  const failing = resultsAt(cluster.world.agents.get(target), address, policy.checks ?? [])
    .filter(isFailing)
    .map(({ check, message }) => `the check ${check} fails at ${target} (${message}), so the remap would abort`);
  const remarks = [
    ...plan.remarks,
    ...(route ? [...silentFlowRemarks(route, ports, cluster.world), ...lateRemarks(route, cluster.world)] : []),
  ];
  const warnings = [
    ...(route ? [...servingWarnings(route, ports, cluster.world), ...expectedDeferrals(route, cluster.world)] : []),
    ...failing,
    ...(plan.obstacle === undefined ? [] : [plan.obstacle.text]),
  ];
  const agent = cluster.world.agents.get(source);
  const isUnpublished = agent?.connected !== true || agent.status.flowsUnpublished === true;
  return accept({
    ...{ address, source, target, policy: plan.draft?.policy ?? policy, remarks, ...ages },
    ...(isUnpublished && { flowsUnknown: true }),
    refusals: [...plan.refusals, ...ofCompanions.slice(0, 1)],
    ...(warnings.length > 0 && { warnings }),
    ...(companions.length > 0 && { companions: companions.map((other) => other.address) }),
    ...(untrackedPorts && { untrackedPorts }),
    ...(mtu !== undefined && { mtu }),
    ...(targetPrivate !== undefined && { targetPrivate }),
    ...(channel !== undefined && {
      channel: {
        kind: channel.kind,
        mtu: channel.mtu,
        provenMtu: 0,
        ...(channel.reason && { reason: channel.reason }),
      },
    }),
  });
}

/** The request would return this remap instead of starting one. */
function previewOfRepeat(remap: Remap): RemapPreview {
  const { id, address, source, target, targetPrivate, policy, channel, flows } = remap;
  const remarks = [`remap ${id} is under way already, so no other one starts`];
  const route = { address, source, target, targetPrivate, ...(channel && { channel }) };
  const isUncounted = remap.flowsUnknown === true || (remap.phase === "switching" && flows.atSwitch === 0);
  return {
    ...route,
    policy,
    flows: flows.remaining,
    ...(isUncounted && { flowsUnknown: true }),
    refusals: [],
    remarks,
  };
}
