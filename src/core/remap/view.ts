/** Converts the coordinator's records of remaps into their public form. */

import { interruptedOf, limitedTo } from "../api/end-counts.ts";
import type { Remap, RemapOutcome } from "../api/remap.ts";
import type { AddressView } from "../api/views.ts";
import { comparePorts } from "../flow/port.ts";
import { type AddressRemaps, holderOf, placementOf, relayOf } from "./address-remaps.ts";
import { bypassWarnings } from "./bypass.ts";
import { deferralWarnings } from "./deferred-checks.ts";
import { relayLinkOf } from "./entry.ts";
import { areFlowsUnknown, mayHaveResetClients } from "./figures.ts";
import { stillHolds } from "./phase.ts";
import type { RemapRecord, RemapState } from "./record.ts";
import { stallOf } from "./stall-watch.ts";

export function remapOf(state: RemapState): Remap {
  const { record, live } = state;
  const own = relayLinkOf(record) ?? record.owners.find(({ owner }) => owner === record.source);
  const outcome = outcomeOf(record);
  const ended = record.ended && limitedTo(record.ended, live.flows.closed);
  const interrupted = interruptedOf(record.interrupted ?? 0, live.flows.closed, ended);
  const stall = stallOf(state);
  const path = live.fastPathObstacle === undefined ? {} : { fastPathObstacle: live.fastPathObstacle };
  const error = record.phase.kind === "aborting" || record.phase.kind === "aborted" ? record.phase.why : live.trouble;
  return {
    id: record.id,
    address: record.address,
    source: record.source,
    sourcePrivate: record.sourcePrivate,
    target: record.target,
    targetPrivate: record.targetPrivate,
    generation: record.generation,
    phase: record.phase.kind,
    ...(outcome !== undefined && { outcome }),
    requestedBy: record.requestedBy,
    phaseAtMs: record.phaseAtMs,
    policy: record.policy,
    ...(own !== undefined && {
      channel: {
        kind: own.kind,
        mtu: own.mtu,
        provenMtu: record.provenMtu,
        ...(own.reason && { reason: own.reason }),
        ...path,
      },
    }),
    flows: { ...live.flows, ...(ended && { ended }), ...(interrupted > 0 && { interrupted }) },
    followed: {
      packets: live.traffic.reduce((sum, link) => sum + link.packets, 0n),
      bytes: live.traffic.reduce((sum, link) => sum + link.bytes, 0n),
    },
    ...(record.switchMs !== undefined && { switchMs: toMicroseconds(record.switchMs) }),
    ...(record.longestSilenceMs !== undefined && { longestSilenceMs: record.longestSilenceMs }),
    waitingFor: live.waits.map(({ node, what, sinceMs, kind, cause }) => ({
      node,
      what,
      sinceMs,
      cause: cause ?? `awaits-${kind}`,
    })),
    ...(stall !== undefined && { stall: { place: stall.place, message: stall.message } }),
    ...(error !== undefined && { error }),
    ...(record.offline !== undefined && { offline: record.offline }),
    ...(record.remarks !== undefined && { remarks: record.remarks }),
    ...drainProgressOf(state),
    ...(record.companions && { companions: record.companions }),
    ...(record.failover && { failover: record.failover.reason }),
    ...(record.takenOverAtMs !== undefined && { takenOverAtMs: record.takenOverAtMs }),
    ...(record.returned !== undefined && { returned: record.returned }),
    ...(record.clients && { clients: record.clients }),
    ...(areFlowsUnknown(state) && { flowsUnknown: true }),
  };
}

function drainProgressOf({ record, live }: RemapState): Partial<Remap> {
  const { checks, sides, samples } = live;
  const warnings = [
    ...bypassWarnings({ record, live }),
    ...deferralWarnings({ record, live }),
    ...(live.warnings ?? record.warnings ?? []),
  ];
  if (mayHaveResetClients(record))
    warnings.push(`a client that sends after ${record.source} has been silent for 3 s loses its connection`);
  const { busy, estimate } = record.phase.kind === "draining" ? live : {};
  return {
    ...(warnings.length > 0 && { warnings }),
    ...(checks !== undefined && checks.length > 0 && { checks }),
    ...(record.ramp !== undefined && stillHolds(record) && { rampToPercent: record.ramp.toPercent }),
    ...(sides && { sides }),
    ...(busy && { busy }),
    ...(estimate && { estimate }),
    ...(samples && { samples }),
  };
}

/** Ports behind a relay are listed even if their holder has the rest of the address, too. */
export function addressViewOf(remaps: AddressRemaps): AddressView {
  const placement = placementOf(remaps);
  const relay = relayOf(remaps)?.instance;
  if (relay === undefined) return placement;
  const part = remaps.split?.ports;
  if (part === undefined) return { ...placement, relay };
  const { instance, private: own } = holderOf(remaps);
  const others = (placement.ports ?? []).filter(({ port }) => !part.includes(port));
  const ports = [...others, ...part.map((port) => ({ port, instance, private: own, relay }))];
  return { ...placement, ports: ports.sort((a, b) => comparePorts(a.port, b.port)) };
}

function outcomeOf({ phase }: RemapRecord): RemapOutcome | undefined {
  if (phase.kind === "completed") return phase.outcome;
  return phase.kind === "aborted" ? "aborted" : undefined;
}

/** Drops digits beyond the clock's precision. */
function toMicroseconds(ms: number): number {
  return Math.round(ms * 1000) / 1000;
}
