/**
 * Waits, after a takeover, for the nodes that a request is about.
 *
 * The nodes of the previous leader connect within seconds. Until then they are neither down nor up, so such a request
 * waits, or is answered with "retry". A node is neither refused, listed nor removed as disconnected before it has had its
 * time.
 */

import type { DetailedError } from "../../api/error.ts";
import type { RemapOrder } from "../../api/requests.ts";
import type { IpAddress } from "../../flow/address.ts";
import { instancesOf } from "../../remap/address-remaps.ts";
import { hasEnded, isFlipped } from "../../remap/phase.ts";
import { isUnheard } from "../../remap/world.ts";
import type { Clock } from "../../runtime/clock.ts";
import { noLongerLeader } from "../election/leadership.ts";
import type { Reconciler } from "../reconciler.ts";
import type { ClusterState } from "../state/cluster-state.ts";
import { arrivalMs } from "./node-pace.ts";

/** Callers give up after five seconds and ask again. */
const waitMaxMs = 3_500;
const lookMs = 50;
/** A dead node must not keep a list from its caller. Those of version 0.1.0 give up after 15 s, the election included. */
const listGraceMaxMs = 10_000;

type MoveRequest = { readonly address: IpAddress; readonly target: string };

export interface AwaitedNodes {
  /** The nodes that the request is about. */
  readonly names: (cluster: ClusterState) => Iterable<string>;
  /** Time after the takeover from which the request does not wait, even if nodes may still connect. */
  readonly graceMaxMs?: number;
}

export function nodesOfRemap({ address, target }: MoveRequest): AwaitedNodes {
  return {
    names(cluster) {
      const addressRemaps = cluster.addressRemaps(address);
      return [
        ...cluster.world.gateways.keys(),
        target,
        ...(addressRemaps === undefined ? [] : instancesOf(addressRemaps)),
      ];
    },
  };
}

export function nodesOfRemaps(requests: readonly MoveRequest[]): AwaitedNodes {
  return { names: (cluster) => new Set(requests.flatMap((request) => [...nodesOfRemap(request).names(cluster)])) };
}

/** An abort after the flip starts a remap back. Other orders need no node. */
export function nodesOfOrder(id: string, order: RemapOrder): AwaitedNodes {
  return {
    names(cluster) {
      const record = cluster.remaps.get(id)?.record;
      if (order.kind !== "abort" || record === undefined || !isFlipped(record) || hasEnded(record)) return [];
      return nodesOfRemap({ address: record.address, target: record.source }).names(cluster);
    },
  };
}

export function nodesOfList(kind: "agents" | "gateways"): AwaitedNodes {
  return { names: ({ world }) => world[kind].keys(), graceMaxMs: listGraceMaxMs };
}

/** Nodes that know of newer mappings than the store. */
export const nodesBeingHeard: AwaitedNodes = {
  names: (cluster) => cluster.unexplained().map(({ name }) => name),
};

export function oneNode(name: string): AwaitedNodes {
  return { names: () => [name] };
}

interface Leading {
  readonly cluster: ClusterState;
  readonly reconciler: Reconciler;
}

/** One of these nodes that has not connected yet and still has time to; undefined if there is none. */
export function awaitedNode(
  { names, graceMaxMs = Number.POSITIVE_INFINITY }: AwaitedNodes,
  { cluster, reconciler }: Leading,
): string | undefined {
  if (reconciler.ledMs >= Math.min(graceMaxMs, arrivalMs(cluster.nodes.size))) return undefined;
  const { world } = cluster;
  return [...names(cluster)].find((name) => isUnheard(world, name) || cluster.nodes.get(name)?.awaitsHearing);
}

/** Undefined once all these nodes have connected, or have had their time. Otherwise the caller should retry. */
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
    const { ledMs } = reconciler;
    const missing = awaitedNode(nodes, { cluster, reconciler });
    if (missing === undefined) return undefined;
    if (ledMs - beganMs >= waitMaxMs) {
      const ledS = Math.round(ledMs / 1_000);
      return {
        code: "NOT_LEADER",
        message: `this coordinator began to lead ${ledS} s ago, and ${missing} has not connected yet: retry`,
      };
    }
    await clock.sleep(lookMs, stopped.signal).catch(() => undefined);
  }
}
