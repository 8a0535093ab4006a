/** Takes one address through the steps of a move, and checks its connections after each. */
import { expect } from "vitest";
import { CallFailed, type Remap } from "../../../src/sdk/client/client.ts";
import { dividesConnections, type Ending, type Move, webPorts } from "./moves.ts";
import type { Operator } from "./operator.ts";
import type { Fault } from "./plan.ts";
import type { ChaosTraffic } from "./traffic.ts";

const groupsMax = 3;
/** Refusals that an earlier remap of the address causes, by its drain or its relay. */
const conflicts = ["REMAP_IN_PROGRESS", "UNSUPPORTED", "NO_FREE_PRIVATE"];

export interface Mover {
  readonly operator: Operator;
  readonly traffic: ChaosTraffic;
  readonly instances: readonly string[];
}

export interface RunningMove extends Mover {
  readonly move: Move;
  readonly remap: Remap;
}

/** Opens connections at the holder. Returns the target. */
export async function prepare(mover: Mover, { hops, policy, hasDatagrams }: Move): Promise<string> {
  const { operator, traffic, instances } = mover;
  const { instance: source } = await operator.view();
  const target = instances[(instances.indexOf(source) + hops) % instances.length] ?? "";
  const refusals = await operator.refusals(target, policy);
  expect(conflicts, "the refusals").toEqual(expect.arrayContaining(refusals));
  if (refusals.length > 0) await settle(mover, source);
  await traffic.close(traffic.groups().slice(0, -groupsMax));
  if (traffic.groups((server) => server === source).length === 0) await traffic.open([source]);
  await traffic.beginPassing(hasDatagrams);
  return target;
}

export async function request(mover: Mover, move: Move, target: string): Promise<RunningMove> {
  const remap = await mover.operator.create(target, move.policy);
  if (move.ending === "abort") await mover.operator.ask((baton) => baton.abortRemap(remap.id)).catch(ignoreSwitch);
  return { ...mover, move, remap };
}

/** A remap can't be aborted while it switches. */
function ignoreSwitch(error: unknown): void {
  if (!(error instanceof CallFailed && error.code === "WRONG_PHASE")) throw error;
}

/** Waits for the drain, and opens connections at the holder. Only an order or a fault may have aborted the remap. */
export async function expectSwitch(running: RunningMove, fault: Fault | undefined): Promise<void> {
  const { operator, traffic, move, remap } = running;
  await operator.untilAll("draining");
  const { phase, error } = await operator.ask((baton) => baton.getRemap(remap.id));
  const { instance } = await operator.view();
  if (move.ending !== "abort") {
    if (fault?.moment !== "request") expect(error, `the error of remap ${remap.id}`).toBeUndefined();
    expect(instance).toBe(phase === "aborted" || move.policy.ports ? remap.source : remap.target);
  }
  await traffic.open(dividesConnections(move.policy) ? [remap.source, remap.target] : [instance]);
}

/** A cut link loses datagrams, and a flow that is silent for its idle time ends. */
export async function expectUnharmed({ traffic, move }: RunningMove, fault: Fault | undefined): Promise<void> {
  await traffic.expectAlive();
  await traffic.endPassing(fault?.kind !== "cut" && move.policy.udp?.flows === "follow");
}

const endings: Readonly<Record<Ending, (running: RunningMove) => Promise<void>>> = {
  overlap: async () => undefined,
  close: closeOld,
  abort: closeOld,
  cut: (running) => cutOld(running, (baton) => baton.cutRemap(running.remap.id)),
  deadline: (running) => cutOld(running, (baton) => baton.setDeadline(running.remap.id, 1)),
};

export async function end(running: RunningMove): Promise<void> {
  await endings[running.move.ending](running);
}

async function closeOld({ operator, traffic, move }: RunningMove): Promise<void> {
  const { instance } = await operator.view();
  await traffic.close(traffic.groups((server) => server !== instance || dividesConnections(move.policy)));
  await operator.untilAll("completed");
}

async function cutOld({ operator, traffic, remap }: RunningMove, order: Parameters<Operator["ask"]>[0]): Promise<void> {
  if ((await operator.ask((baton) => baton.getRemap(remap.id))).phase === "aborted") return;
  await operator.ask(order);
  expect(await operator.until(remap.id, "completed")).toMatchObject({ outcome: "cut" });
  await traffic.expectReset(traffic.groups((server) => server === remap.source));
}

/** Checks the connections once more, and removes a port mapping. */
export async function finish(running: RunningMove): Promise<void> {
  await running.traffic.expectAlive();
  if (running.move.policy.ports !== undefined) await settle(running, running.remap.source);
}

/** Closes all connections, and brings the whole address to this instance, without a relay. */
export async function settle({ operator, traffic }: Mover, instance: string): Promise<void> {
  await traffic.close(traffic.groups());
  await operator.untilAll("completed");
  const view = await operator.view();
  if (view.ports !== undefined) await operator.moveEmpty(view.instance, { ports: webPorts });
  if (view.instance !== instance || view.relay !== undefined) await operator.moveEmpty(instance);
}
