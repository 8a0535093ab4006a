/**
 * A source that tracks on demand finds its TCP connections by their sockets. It learns a UDP flow only from a datagram, so a
 * remap first lets it watch its UDP ports for some time.
 */
import type { RemapPolicy } from "../api/policy.ts";
import { defaultUdpPolicy, staysWithOwner } from "../api/udp-policy.ts";
import { type Port, partsOfPort } from "../flow/port.ts";
import type { TrackingReport } from "../node/status.ts";
import type { RemapRecord, Wait } from "./record.ts";
import type { World } from "./world.ts";

type WatchedRemap = Pick<RemapRecord, "source" | "policy">;

/** Time for which the remap still may have to wait. A failover does not wait. */
export function watchMsOf(record: RemapRecord, world: World): number {
  const report = reportOf(record, world);
  const waits = record.failover === undefined && followed(report?.unwatchedPorts, record.policy).length > 0;
  return waits ? (report?.watchMs ?? 0) : 0;
}

export function watchWaits(record: RemapRecord, world: World): Wait[] {
  const watchMs = watchMsOf(record, world);
  if (watchMs === 0) return [];
  const ports = followed(reportOf(record, world)?.unwatchedPorts, record.policy).join(", ");
  return [{ node: record.source, what: `to watch the flows of ${ports} for ${watchMs / 1_000} s`, kind: "node" }];
}

export function watchRemarks(move: WatchedRemap, world: World): string[] {
  const { source, policy } = move;
  const { watchMs = 0, unwatchedPorts, trackedPorts } = reportOf(move, world) ?? {};
  const [tracked, unwatched] = [trackedPorts, unwatchedPorts].map((ports) => followed(ports, policy).join(", "));
  const consequence =
    watchMs === 0
      ? "a flow that is silent during the switch moves to the target"
      : `the remap first watches them for ${watchMs / 1_000} s, and a flow that is silent for longer moves to the target`;
  return [
    ...(tracked ? [`${source} tracks ${tracked} all the time, so silent flows stay there`] : []),
    ...(unwatched ? [`${source} does not know the flows of ${unwatched} yet: ${consequence}`] : []),
  ];
}

function reportOf({ source }: WatchedRemap, world: World): TrackingReport | undefined {
  return world.agents.get(source)?.status.tracking;
}

/** The ports whose flows the policy keeps at the source. */
function followed(ports: readonly Port[] = [], policy: RemapPolicy): readonly Port[] {
  const stays = (port: Port): boolean => staysWithOwner(policy.udp ?? defaultUdpPolicy, partsOfPort(port).number);
  return policy.follow ? ports.filter((port) => stays(port) && (policy.ports?.includes(port) ?? true)) : [];
}
