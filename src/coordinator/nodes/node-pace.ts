/**
 * Tells the nodes at intervals that this coordinator is alive, and how to come back if it dies.
 *
 * The intervals grow with the number of nodes, so that the messages, and the connections after the end of a leader, never
 * take more than a small part of a processor.
 */

import type { NodePace } from "../../cluster/rpc/server/node-stream.ts";
import type { Clock } from "../../runtime/clock.ts";
import { nextPulse } from "../../runtime/pulse.ts";
import { isAbort } from "../../runtime/retry.ts";
import type { ClusterState } from "../state/cluster-state.ts";

const intervalMinMs = 500;
const intervalMsEach = 2;
/**
 * A node misses two messages, and waits some more, before it looks for another coordinator: a busy host is not a dead
 * one. In a small cluster that is 3 to 3.5 s after the loss, when the default lease has just expired.
 */
const patienceMinMs = 2_500;
const patienceMaxMs = 4_000;
/** Time that one connecting node may take of a coordinator's processor. */
const reconnectMsEach = 2;
const turnMs = 50;
/** A small cluster needs only one turn. */
const eachTurnMin = 8;
/** Time for nodes to notice a silent loss of their leader and to connect, besides that in which they are spread. */
const noticeMs = 8_000;
/** Time for a node that has lost its connection to this leader to connect again, besides that in which nodes are spread. */
const returnMinMs = 2_000;
/** A node whose connection times out is spread again. */
const spreadsMax = 4;

export function paceOf(nodes: number): NodePace & { readonly intervalMs: number } {
  const intervalMs = Math.max(intervalMinMs, intervalMsEach * nodes);
  const patienceMs = Math.min(patienceMaxMs, Math.max(patienceMinMs, 2 * intervalMs));
  return { intervalMs, heardWithinMs: 2 * intervalMs + patienceMs, reconnectWithinMs: reconnectMsEach * nodes };
}

/** Time after a takeover within which every healthy node has connected. */
export function arrivalMs(nodes: number): number {
  return noticeMs + spreadsMax * paceOf(nodes).reconnectWithinMs;
}

/** Time within which a healthy node is back at its leader. It may ask a follower first, and is spread each time. */
export function returnMs(nodes: number): number {
  return returnMinMs + 2 * paceOf(nodes).reconnectWithinMs;
}

/** Resolves when the signal aborts. */
export async function paceNodes(
  cluster: Pick<ClusterState, "nodes">,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  try {
    for (;;) {
      const connected = [...cluster.nodes.values()].filter((node) => node.connected);
      const { intervalMs, heardWithinMs, reconnectWithinMs } = paceOf(cluster.nodes.size);
      const eachTurn = Math.max(eachTurnMin, Math.ceil((connected.length * turnMs) / intervalMs));
      const endMs = clock.monotonicMs() + intervalMs;
      for (let at = 0; at < connected.length; at += eachTurn) {
        for (const node of connected.slice(at, at + eachTurn)) node.pace({ heardWithinMs, reconnectWithinMs });
        if (at + eachTurn < connected.length) await clock.sleep(turnMs, signal);
      }
      if (connected.length <= eachTurn) await nextPulse(clock, intervalMs, signal);
      else await clock.sleep(Math.max(0, endMs - clock.monotonicMs()), signal);
    }
  } catch (error) {
    if (!isAbort(error, signal)) throw error;
  }
}
