/** One run from one seed: the set-up, then faults and requests, then the wait until the cluster is at rest. */

import type { Coordinator } from "../../../src/coordinator/coordinator.ts";
import type { Result } from "../../../src/core/api/result.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { RemapRecord } from "../../../src/core/remap/record.ts";
import { nextTurn, systemClock } from "../../../src/runtime/clock.ts";
import { Random } from "../random.ts";
import { illnessOf } from "./health.ts";
import { invariants } from "./invariants.ts";
import { drivenEdge, type Layout, layoutOf } from "./layout.ts";
import { endGivenUp } from "./packets.ts";
import { endDrains, unrestOf } from "./rest.ts";
import { Schedule } from "./schedule.ts";
import { carryTestPackets, connectClient } from "./traffic.ts";
import { World } from "./world.ts";

export interface Violation {
  /** Numbers of SPEC.md, or `liveness`, or `error` for an exception. */
  readonly rule: string;
  readonly what: string;
}

export interface RunResult {
  readonly seed: number;
  readonly layout: Layout;
  readonly simulatedMs: number;
  /** How often each fault and each kind of request has happened. */
  readonly events: Readonly<Record<string, number>>;
  /** The number of remaps by their origin, their edge and their end. */
  readonly remaps: Readonly<Record<string, number>>;
  /** SHA-256 of the whole transcript. */
  readonly digest: string;
  readonly violation?: Violation;
  /** Empty without a violation, unless the whole transcript was asked for. */
  readonly transcript: readonly string[];
}

export type Fail = (rule: string, what: string) => void;

/** The faults and requests of a run. */
export interface Troubles {
  readonly counts: RunResult["events"];
  /** All faults have ended, and no further one begins. */
  readonly isCalm: boolean;
  /** Makes the last checks. */
  atRest?(): Promise<void>;
}

export interface Scenario {
  /** The argument of `npm run simulate`. */
  readonly name: string;
  worldOf(random: Random): World | Promise<World>;
  beforeSetUp?(world: World, fail: Fail): void;
  begin(world: World, fail: Fail, seed: number): Troubles;
}

export const controlPlane: Scenario = {
  name: "control-plane",
  worldOf: (random) => new World(layoutOf(random), random),
  beforeSetUp: checkEveryStep,
  begin: (world, _fail, seed) => new Schedule(world, seed % hastyEvery === 0),
};

/** Time after the last fault within which the cluster must come to rest, and be healthy. */
const restWithinMs = 90_000;
const troublesMaxMs = 300_000;
const lookMs = 250;
/** Every so many seeds have a hasty operator. */
const hastyEvery = 5;

/** Errors that a coordinator logs because of the faults. Any other one is a violation. */
const expectedErrors = /no change of the store|StoreFault|is held back|can't move back|have failed within/;

export async function runSeed(seed: number, wholeTranscript = false, scenario = controlPlane): Promise<RunResult> {
  const world = await scenario.worldOf(new Random(seed));
  const { clock, transcript, ledger, layout } = world;
  let violation: Violation | undefined;
  const fail = (rule: string, what: string): void => {
    if (violation === undefined) transcript.write(`VIOLATION of ${rule}: ${what}`);
    violation ??= { rule, what };
  };
  const onError = (error: unknown): void => fail("error", String(error));
  let schedule: Troubles | undefined;
  process.on("unhandledRejection", onError);
  try {
    scenario.beforeSetUp?.(world, fail);
    await setUp(world);
    const begun = scenario.begin(world, fail, seed);
    schedule = begun;
    await clock.until("the end of the faults", () => violation !== undefined || begun.isCalm, troublesMaxMs);
    const unrest = await awaitRest(world, () => violation !== undefined);
    if (unrest !== undefined) fail("liveness", `${restWithinMs / 1_000} s after the last fault, ${unrest}`);
    await begun.atRest?.();
  } catch (error) {
    onError(error);
  }
  world[Symbol.dispose]();
  // Node.js reports unhandled rejections only when the event loop turns.
  await nextTurn(systemClock);
  process.off("unhandledRejection", onError);
  const logged = world.processes.flatMap(({ errors }) => errors).find((line) => !expectedErrors.test(line));
  if (logged !== undefined) fail("error", `a coordinator has logged ${logged.trim()}`);
  return {
    ...{ seed, layout, simulatedMs: Math.round(clock.monotonicMs()) },
    events: schedule?.counts ?? {},
    remaps: tally([...ledger.remaps.values()].flatMap(traitsOf)),
    digest: transcript.digest,
    ...(violation && { violation }),
    transcript: wholeTranscript ? transcript.all : violation === undefined ? [] : transcript.short,
  };
}

function checkEveryStep(world: World, fail: Fail): void {
  const generations = new Map(world.nodes.map((node) => [node.name, new Map<IpAddress, bigint>()]));
  world.listeners.add((event) => {
    if (event.kind === "applied") endGivenUp(world, event.node, generations.get(event.node.name) ?? new Map());
    for (const { rule, check } of invariants) {
      const what = check(event, world);
      if (what) fail(rule, what);
    }
  });
}

async function setUp(world: World): Promise<void> {
  const { clock, layout, nodes, provider } = world;
  for (const name of layout.coordinators) world.startCoordinator(name);
  for (const node of nodes) node.start();
  carryTestPackets(world);
  const isKnown = (): boolean => world.leaders[0]?.coordinator.leader?.cluster.inventory.nodes.size === nodes.length;
  await clock.until("a leader with all nodes", isKnown);
  for (const [index, { address, instance, edge, standbys, group }] of layout.addresses.entries()) {
    const earlier = layout.addresses.slice(0, index).filter((other) => other.instance === instance);
    const own = world.agentNamed(instance)?.ownAddresses[earlier.length];
    if (own === undefined) throw new Error(`${instance} has no private address for ${address}`);
    if (edge === drivenEdge) provider.places.set(address, own);
    const request = { address, instance, private: own, ...(edge !== "gateways" && { edge }) };
    await ask(world, (leader) => leader.addAddress(request, "operator"));
    const update = { standbys, group, checks: standbys.length > 0 ? (["tcp:443"] as const) : [] };
    if (standbys.length > 0 || group !== "")
      await ask(world, (leader) => leader.updateAddress(address, update, "operator"));
  }
  while (unrestOf(world) !== undefined && clock.monotonicMs() < restWithinMs) await clock.advance(10);
  for (const address of layout.addresses) connectClient(world, address);
  world.setUpRevision = world.store.revision;
}

async function ask({ clock, leaders }: World, call: (leader: Coordinator) => Promise<Result<unknown>>): Promise<void> {
  for (const { coordinator } of leaders) {
    const answer = await clock.finish("the leader's answer", call(coordinator));
    if (!answer.ok) throw new Error(`the leader refuses the set-up: ${answer.error.message}`);
  }
}

/** Returns what is missing in the end. The connections stay open until only drains are left. */
async function awaitRest(world: World, hasFailed: () => boolean): Promise<string | undefined> {
  world.provider.nextConducts.length = 0;
  world.transcript.write("the faults have ended", true);
  const endMs = world.clock.monotonicMs() + restWithinMs;
  for (;;) {
    if (hasFailed()) return undefined;
    const missing = unrestOf(world) ?? (await illnessOf(world)) ?? unrestOf(world);
    if (missing === undefined || world.clock.monotonicMs() >= endMs) return missing;
    if (onlyDrains(world)) endDrains(world);
    await world.clock.advance(lookMs);
  }
}

function onlyDrains({ leaders }: World): boolean {
  const cluster = leaders[0]?.coordinator.leader?.cluster;
  if (cluster === undefined || [...cluster.nodes.values()].some(({ current }) => !current)) return false;
  return cluster.openRemaps().every(({ record }) => record.phase.kind === "draining");
}

function traitsOf({ phase, edge, requestedBy, failover }: RemapRecord): readonly string[] {
  const origin = failover === undefined ? requestedBy : "failover";
  return [`by ${origin}`, `at ${edge?.name ?? "gateways"}`, phase.kind === "completed" ? phase.outcome : phase.kind];
}

function tally(words: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const word of words.toSorted()) counts[word] = (counts[word] ?? 0) + 1;
  return counts;
}
