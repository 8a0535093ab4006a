/** Judges the cluster inside a coordinator, with the code of `baton status`. */
import { natsUpgradeAdvice } from "../../src/cluster/bus/nats-program.ts";
import { type LeaderLists, nodesOf } from "../../src/cluster/rpc/client/node-facts.ts";
import type { CoordinatorApi } from "../../src/cluster/rpc/server/coordinator-server.ts";
import { answerOf } from "../../src/cluster/rpc/server/maintenance-server.ts";
import type { ClusterAuthority } from "../../src/coordinator/authority/cluster-authority.ts";
import type { ClusterCalls } from "../../src/coordinator/requests/cluster-calls.ts";
import { controlStatus, type StatusSources } from "../../src/coordinator/requests/control-status.ts";
import { type Health, judge } from "../../src/core/status/judge.ts";
import type { HealthSource } from "../../src/runtime/health-gauge.ts";
import type { Logger } from "../../src/runtime/log.ts";

export interface HealthParts extends StatusSources {
  readonly calls: ClusterCalls;
  readonly authority: ClusterAuthority | undefined;
  readonly log: Logger;
}

/** A judgement calls every coordinator, tracker and NATS server. */
const reuseMs = 30_000;

/** The leader gives the verdict. While none is known, every coordinator does. */
export function clusterHealth(parts: HealthParts, signal: AbortSignal): HealthSource {
  const { coordinator, store, clock, log } = parts;
  const role = (): string | undefined => {
    if (coordinator.leader !== undefined) return "leader";
    return coordinator.otherLeader() === undefined || store.trouble !== undefined ? "without a leader" : undefined;
  };
  return { role, judge: () => judgeCluster(parts, signal), reuseMs, clock, log };
}

async function judgeCluster(parts: HealthParts, signal: AbortSignal): Promise<Health> {
  const { coordinator, calls, authority, clock } = parts;
  // A new leader lists its nodes only when they have had time to connect. The other facts must not be older than that.
  const nodes = coordinator.leader && (await nodesOf(listsOf(calls.api(), signal)));
  const [control, credentials] = await Promise.all([controlStatus(parts, signal), nodes && authority?.credentials()]);
  const access = credentials?.ok ? credentials.value : undefined;
  return judge({ nowMs: clock.nowMs(), control, isPartial: false, nodes, access, natsUpgradeAdvice }).health;
}

function listsOf(api: CoordinatorApi, signal: AbortSignal): LeaderLists {
  const all = { pageSize: 0, pageToken: "" };
  return {
    listInstances: async () => (await answerOf(api.listInstances(all))).items,
    listGateways: () => answerOf(api.listGateways()),
    listRemaps: async (open) => (await answerOf(api.listRemaps({ ...all, ...open, address: undefined }, signal))).items,
    listFloatingAddresses: () => answerOf(api.listFloatingAddresses("")),
    listAddresses: async () => (await answerOf(api.listAddresses({ ...all, instance: "" }))).items,
    listMembers: () => answerOf(api.listMembers()),
  };
}
