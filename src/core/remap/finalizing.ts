/**
 * Finalizing: removes everything that the remap has set up, then takes the source offline if the policy says so.
 *
 * The command that takes the source offline may stop the host before its agent can report the result. The remap
 * therefore waits for the result while the agent is connected, and {@link unheardMs} longer after it has disconnected.
 */

import type { OfflineReport } from "../api/remap.ts";
import { usesOf } from "../api/use.ts";
import type { HostingReport } from "../node/status.ts";
import { placementOf, predecessors } from "./address-remaps.ts";
import { edgeWaits, removalWaits, trackerNode } from "./checklist.ts";
import { checkWaits, noteChecks } from "./checks.ts";
import { noteClients } from "./clients.ts";
import { onlyEndsRelay } from "./entry.ts";
import { orphanWaits } from "./orphans.ts";
import type { RemapState, Wait } from "./record.ts";
import { failureBehind } from "./returns.ts";
import { noteServing } from "./serving.ts";
import { noteTrouble } from "./switching.ts";
import { awaiting, type Context, type EventOf, enter, type StateIn, type Step, stay } from "./transition.ts";
import type { AgentFacts } from "./world.ts";

/** How long after the source's agent has disconnected its report is still expected. */
const unheardMs = 15_000;
/** Maximum number of shards that a wait lists by number. */
const shardsNamedMax = 8;

type Finalizing = StateIn<"finalizing">;

export function observeFinalizing(state: Finalizing, _event: EventOf<"observed">, context: Context): Step {
  const { view } = context;
  const present = noteClients(noteConnection(state, context), context);
  if (state.record.phase.offline === true) return takeOffline(present, context);
  return removeAll(noteServing(noteChecks(present, view), context), context);
}

function removeAll(state: Finalizing, context: Context): Step {
  const { record } = state;
  const waits: Wait[] = [
    ...removalWaits(state, context.view, "all"),
    ...edgeWaits("finalize", state, context.view),
    ...orphanWaits(state, context.view),
    ...checkWaits(state),
    ...takeoverWaits(state, context),
  ];
  const alone =
    !context.view.later.exists &&
    placementOf(context.view.remaps).ports === undefined &&
    predecessors(context.view.remaps, record.target, record.target).length === 0;
  const owns = alone && record.policy.follow && !state.live.ownershipPublished;
  if (owns && waits.length === 0)
    waits.push({
      node: trackerNode,
      what: `to record ${record.target} as the only owner of connections of ${record.address}`,
      kind: "tracker",
    });
  const waiting = awaiting(noteTrouble(state, context), waits, context);
  if (waits.length > 0)
    return stay(waiting, owns && waits.length === 1 && waits[0]?.kind === "tracker" ? [{ kind: "own" }] : []);
  return record.policy.offlineSource
    ? beginOffline(waiting, record.phase.outcome, context)
    : complete(waiting, record.phase.outcome, context);
}

/** A source that has taken the address back without a leader is not free. The remap that adopts the takeover shows that. */
function takeoverWaits({ record: { source, address } }: Finalizing, { view }: Context): Wait[] {
  const agent = view.world.agents.get(source);
  const hasTaken =
    agent?.connected && agent.status.claims?.some((one) => one.address === address && one.takenFrom !== undefined);
  if (!hasTaken || view.later.returned || view.later.returning) return [];
  return [{ node: source, what: `to have its takeover of ${address} adopted`, kind: "node" }];
}

/**
 * The source goes offline only when it holds no other address, serves no connections for others, and has handed over
 * the shards of the tracker that it hosts (see `isToVacate` in projection.ts).
 */
function beginOffline(state: RemapState, outcome: Finalizing["record"]["phase"]["outcome"], context: Context): Step {
  const { source, address } = state.record;
  const { world, later } = context.view;
  const agent = world.agents.get(source);
  if (agent === undefined) return complete(state, outcome, context, notRun(`${source} was removed from the inventory`));
  if (outcome === "source-lost") return complete(state, outcome, context, notRun(`${source} was lost`));
  if (later.returned || later.returning)
    return complete(state, outcome, context, notRun(`${address} moves back to it`));
  const waits = [...addressWaits(agent), ...shardWaits(agent)];
  if (waits.length === 0) return enter(state, { kind: "finalizing", outcome, offline: true }, context);
  const waiting = awaiting(state, waits, context);
  const isOverdue = disconnectedMs(waiting, context) >= unheardMs;
  return isOverdue ? complete(waiting, outcome, context, unheard(source)) : stay(waiting);
}

function addressWaits({ name: node, applied, status }: AgentFacts): Wait[] {
  const floating = (status.floating ?? []).map((one) => ({
    address: one.address,
    hosts: [{ ...one, instance: node }],
  }));
  const addresses = (applied?.addresses ?? []).map(({ address }) => ({ address, instance: node }));
  const held = usesOf(node, { addresses, floating, remaps: [] });
  if (applied !== undefined && held.length === 0 && applied.links.length === 0) return [];
  const names = held.map((entry) => entry.address).join(", ");
  const what = names === "" ? "to report its state" : `to hand over ${names} before it is taken offline`;
  return [{ node, what, kind: "node" }];
}

function shardWaits({ name: node, applied, status: { hosting } }: AgentFacts): Wait[] {
  if (hosting === undefined || (applied?.vacate === true && hosting.vacated)) return [];
  return [{ node, what: shardsText(hosting), kind: "tracker" }];
}

function shardsText({ shards, takers }: HostingReport): string {
  const before = "before it is taken offline";
  if (shards.length === 0) return `to confirm that its tracker gets no more shards ${before}`;
  const more = shards.length > shardsNamedMax ? ` and ${shards.length - shardsNamedMax} more` : "";
  const what = `to hand over its tracker's shards ${shards.slice(0, shardsNamedMax).join(", ")}${more} ${before}`;
  return takers > 0
    ? what
    : `${what} (no other tracker accepts shards: start one, or set hosting.readiness to ready on an agent)`;
}

function takeOffline(state: Finalizing, context: Context): Step {
  const { id, source, phase } = state.record;
  const agent = context.view.world.agents.get(source);
  const report = agent?.status.hooks?.find((hook) => hook.id === id);
  if (report !== undefined)
    return complete(state, phase.outcome, context, { outcome: report.outcome, message: report.message });
  const isOverdue = agent === undefined || disconnectedMs(state, context) >= unheardMs;
  if (isOverdue) return complete(state, phase.outcome, context, unheard(source));
  const note = agent.connected ? "" : "; it is not connected";
  const what = `to report the result of taking it offline${note}`;
  return stay(awaiting(noteTrouble(state, context), [{ node: source, what, kind: "node" }], context));
}

function complete(
  state: RemapState,
  outcome: Finalizing["record"]["phase"]["outcome"],
  context: Context,
  offline?: OfflineReport,
): Step {
  const { warnings } = state.live;
  const returned = whyReturned(state, context);
  return enter(state, { kind: "completed", outcome }, context, {
    ...(offline && { offline }),
    ...(warnings && { warnings }),
    ...(returned && { returned }),
  });
}

function whyReturned({ record }: RemapState, { view }: Context): string | undefined {
  const back = view.remaps.flipped
    .map((state) => state.record)
    .findLast(({ generation, target }) => generation > record.generation && target === record.source);
  if (back === undefined || onlyEndsRelay(record)) return undefined;
  return failureBehind(back) ?? back.failover?.reason ?? `${back.requestedBy || "somebody"} moved it back`;
}

function noteConnection<S extends RemapState>(state: S, { view, now }: Context): S {
  const disconnected = view.world.agents.get(state.record.source)?.connected !== true;
  if (disconnected === (state.live.disconnectedSinceMs !== undefined)) return state;
  const { disconnectedSinceMs: _since, ...live } = state.live;
  return { ...state, live: disconnected ? { ...live, disconnectedSinceMs: now.monotonicMs } : live };
}

function disconnectedMs({ live }: RemapState, { now }: Context): number {
  return live.disconnectedSinceMs === undefined ? 0 : now.monotonicMs - live.disconnectedSinceMs;
}

function notRun(why: string): OfflineReport {
  return { outcome: "not-run", message: `not run: ${why}` };
}

function unheard(source: string): OfflineReport {
  return { outcome: "unheard", message: `the agent of ${source} disconnected before it reported the result` };
}
