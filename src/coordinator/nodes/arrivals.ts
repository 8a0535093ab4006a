/**
 * Waits for the nodes that a request is about, if they may be about to connect.
 *
 * The nodes of the previous leader connect within seconds. Until then they are neither down nor up, so such a request
 * waits, or is answered with "retry". A node is neither refused, listed nor removed as disconnected before it has had its
 * time.
 *
 * A healthy node also reconnects when the authority or the certificate of its connection ends. So a request waits for a
 * node that it needs and that has just disconnected.
 */

import type { DetailedError } from "../../core/api/error.ts";
import type { EvacuationQuery } from "../../core/api/evacuation.ts";
import type { MoveRequest, RemapOrder } from "../../core/api/requests.ts";
import type { FlowKey } from "../../core/flow/flow.ts";
import { instancesOf } from "../../core/remap/address-remaps.ts";
import { hasEnded, isFlipped } from "../../core/remap/phase.ts";
import { isUnheard } from "../../core/remap/world.ts";
import type { Clock } from "../../runtime/clock.ts";
import { noLongerLeader } from "../election/leadership.ts";
import type { Reconciler } from "../reconciler.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { arrivalMs, returnMs } from "./node-pace.ts";

/** Callers give up after five seconds and ask again. */
const waitMaxMs = 3_500;
const lookMs = 50;
/** A dead node must not keep a list from its caller. Those of version 0.1.0 give up after 15 s, the election included. */
const listGraceMaxMs = 10_000;

/** Time that a leader may need to end a roll call, after the nodes' time to connect. */
const rollCallEndMs = 1_500;

type Names = (cluster: ClusterState) => Iterable<string>;

export interface AwaitedNodes {
  /** The nodes that the request is about. */
  readonly names: Names;
  /** Those of them without which the request may be refused. Default: none. */
  readonly needed?: Names;
  /** Time after the takeover or a disconnection from which the request does not wait, even if nodes may still connect. */
  readonly graceMaxMs?: number;
}

export function nodesOfRemap({ address, target, policy }: MoveRequest): Required<Omit<AwaitedNodes, "graceMaxMs">> {
  const always = ({ world }: ClusterState): string[] => [...world.gateways.keys(), target];
  const names: Names = (cluster) => {
    const addressRemaps = cluster.addressRemaps(address);
    return [...always(cluster), ...(addressRemaps === undefined ? [] : instancesOf(addressRemaps))];
  };
  // The move away from a failed source must not wait for it.
  return { names, needed: policy.follow || policy.steer === "source" ? names : always };
}

export function nodesOfRemaps(requests: readonly MoveRequest[]): AwaitedNodes {
  const all = requests.map(nodesOfRemap);
  return {
    names: (cluster) => new Set(all.flatMap(({ names }) => [...names(cluster)])),
    needed: (cluster) => new Set(all.flatMap(({ needed }) => [...needed(cluster)])),
  };
}

/**
 * An abort after the flip starts a remap back. An abort before it needs no node, but a node may know of a flip that the store
 * has lost (SPEC F12). Other orders wait for nobody.
 */
export function nodesOfOrder(id: string, order: RemapOrder): AwaitedNodes {
  const names: Names = (cluster) => {
    const record = cluster.remaps.get(id)?.record;
    if (order.kind !== "abort" || record === undefined || hasEnded(record)) return [];
    return nodesOfRemap(isFlipped(record) ? { ...record, target: record.source } : record).names(cluster);
  };
  const needed: Names = (cluster) => {
    const record = cluster.remaps.get(id)?.record;
    return record !== undefined && isFlipped(record) ? names(cluster) : [];
  };
  return { names, needed };
}

export function nodesOfList(kind: "agents" | "gateways"): AwaitedNodes {
  return { names: ({ world }) => world[kind].keys(), graceMaxMs: listGraceMaxMs };
}

/** The plan needs the targets. Each move then waits for its own nodes. */
export function nodesOfEvacuation({ source, to }: EvacuationQuery): AwaitedNodes {
  const needed: Names = ({ world }) => (to.length > 0 ? to : [...world.agents.keys()].filter((one) => one !== source));
  return { ...nodesOfList("agents"), needed };
}

/** An undo that is refused leaves clients unserved, so it waits for every node that its moves may need. */
export function nodesOfUndo(source: string): AwaitedNodes {
  return {
    names: ({ world }) => [...world.gateways.keys(), ...world.agents.keys()],
    needed: ({ world }) => [...world.gateways.keys(), source],
    graceMaxMs: listGraceMaxMs,
  };
}

/** Any agent may report an address that is not mapped as a floating one. */
export function nodesOfFlows(keys: readonly FlowKey[]): AwaitedNodes {
  const names: Names = (cluster) => {
    const mapped = keys.flatMap(({ address }) => cluster.addressRemaps(address) ?? []);
    return mapped.length < keys.length ? cluster.world.agents.keys() : new Set(mapped.flatMap(instancesOf));
  };
  return { names, graceMaxMs: listGraceMaxMs };
}

/** Nodes that know of newer mappings than the store. */
export const nodesWithPendingReceipts: AwaitedNodes = {
  names: (cluster) => cluster.unexplained().map(({ name }) => name),
};

export function oneNode(name: string): AwaitedNodes {
  return { names: () => [name] };
}

interface Leading {
  readonly cluster: ClusterState;
  readonly reconciler: Reconciler;
}

/** Names one of these nodes that is not connected and still has time to connect. Undefined if there is none. */
export function reasonToWait(
  { names, needed, graceMaxMs = Number.POSITIVE_INFINITY }: AwaitedNodes,
  { cluster, reconciler }: Leading,
): string | undefined {
  const { world, nodes } = cluster;
  const { ledMs } = reconciler;
  const early = ledMs < Math.min(graceMaxMs, arrivalMs(nodes.size)) ? [...names(cluster)] : [];
  const unheard = early.find((name) => isUnheard(world, name) || nodes.get(name)?.awaitsReceipts);
  if (unheard !== undefined)
    return `this coordinator began to lead ${Math.round(ledMs / 1_000)} s ago, and ${unheard} has not connected yet`;
  const rollCall = cluster.rollCall?.reason;
  if (rollCall !== undefined && ledMs < Math.min(graceMaxMs, arrivalMs(nodes.size) + rollCallEndMs))
    return "the store was restored, and the members are connecting";
  const graceMs = Math.min(graceMaxMs, returnMs(nodes.size));
  const returning = [...(needed?.(cluster) ?? [])].find((name) => (reconciler.absentMs(name) ?? graceMs) < graceMs);
  return returning && `${returning} has just disconnected, and may connect again`;
}

/** Undefined once all these nodes have connected or timed out. Otherwise the caller should retry. */
export async function arrivalsOf(
  nodes: AwaitedNodes,
  { cluster, reconciler }: Leading,
  clock: Clock,
): Promise<DetailedError | undefined> {
  const beganMs = reconciler.ledMs;
  const stopped = new AbortController();
  using _stop = reconciler.onStop(() => stopped.abort());
  for (;;) {
    if (reconciler.stopped) return noLongerLeader;
    const reason = reasonToWait(nodes, { cluster, reconciler });
    if (reason === undefined) return undefined;
    if (reconciler.ledMs - beganMs >= waitMaxMs) return { code: "NOT_LEADER", message: `${reason}: retry` };
    await clock.sleep(lookMs, stopped.signal).catch(() => undefined);
  }
}
