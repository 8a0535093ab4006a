/** The calls of EvacuationService, which only the leader answers. */

import type { EvacuationApi } from "../../cluster/rpc/server/evacuation-server.ts";
import { Refusal } from "../../cluster/rpc/server/handler.ts";
import type { DetailedError } from "../../core/api/error.ts";
import { type Evacuation, type EvacuationQuery, isOpen } from "../../core/api/evacuation.ts";
import { accept, type Failure, type Result } from "../../core/api/result.ts";
import { impossible } from "../../core/evacuation/plan.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Leader } from "../leader.ts";
import { type AwaitedNodes, nodesOfEvacuation, nodesOfUndo } from "../nodes/arrivals.ts";

export interface LeaderAccess {
  leader(): Leader | undefined;
  notLeader(): DetailedError;
  /** Does the work as the leader, once these nodes have connected or timed out. */
  ledWith<T>(nodes: AwaitedNodes, work: (leader: Leader) => Promise<Result<T>>): Promise<Result<T>>;
  clock(): Clock;
  /** Called when a drain or a resume has been stored. */
  noteDrain(): void;
}

/** Each message has all moves, so a watch sends at most one in this time. */
const watchPauseMs = 20;
const noNodes: AwaitedNodes = { names: () => [] };

export function evacuationCalls(access: LeaderAccess): EvacuationApi {
  return {
    plan: (query) =>
      access.ledWith(
        nodesOfEvacuation(query),
        async (leader) =>
          (await silenceRefusal(query, leader)) ??
          leader.evacuations.plan(query, await leader.evacuations.testPorts(query)),
      ),
    start: (order) =>
      access.ledWith(nodesOfEvacuation(order), async (leader) => {
        const started =
          (await silenceRefusal(order, leader)) ??
          (await leader.evacuations.start(order, await leader.evacuations.testPorts(order)));
        // A cordon ends the instance's turns as a standby.
        if (order.drain !== undefined && access.leader() === leader) leader.failovers.refresh();
        if (order.drain !== undefined && started.ok) access.noteDrain();
        return started;
      }),
    undo: (order) =>
      access.ledWith(nodesOfUndo(order.source), async (leader) => {
        const undone = await leader.evacuations.undo(order);
        if (access.leader() === leader) leader.failovers.refresh();
        return undone;
      }),
    get: (id) => access.ledWith(noNodes, async ({ evacuations }) => evacuations.get(id)),
    list: (openOnly) => access.ledWith(noNodes, async ({ evacuations }) => accept(evacuations.list(openOnly))),
    stop: (id, by) => access.ledWith(noNodes, ({ evacuations }) => evacuations.stop(id, by)),
    watch: (id, signal) => watch(access, id, signal),
  };
}

/** A resume relies on the agent's last report of its servers. That report may be from before a reboot (SPEC V10). */
async function silenceRefusal({ source, drain, undo }: EvacuationQuery, leader: Leader): Promise<Failure | undefined> {
  if (drain === undefined || !undo || !(await leader.owners.isSilent(source))) return undefined;
  return impossible("INSTANCE_DOWN", `the agent of ${source} does not answer`, "start it, and try again");
}

async function* watch(access: LeaderAccess, id: string, signal: AbortSignal): AsyncGenerator<Evacuation, void> {
  const leader = access.leader();
  if (leader === undefined) throw new Refusal(access.notLeader());
  let changed = Promise.withResolvers<void>();
  const wake = (): void => changed.resolve();
  signal.addEventListener("abort", wake, { once: true });
  using _changes = leader.evacuations.onChange((other) => other === id && wake());
  using _stop = leader.reconciler.onStop(wake);
  while (!signal.aborted) {
    if (leader.reconciler.stopped) throw new Refusal(access.notLeader());
    const found = leader.evacuations.get(id);
    if (!found.ok) throw new Refusal(found.error);
    changed = Promise.withResolvers<void>();
    yield found.value;
    if (!isOpen(found.value)) return;
    await Promise.all([changed.promise, access.clock().sleep(watchPauseMs, signal)]);
  }
}
