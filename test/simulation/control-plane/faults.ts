/** The faults of a run, one entry each. Every fault ends by itself. */
import type { SimulatedClock } from "../../support/simulated-clock.ts";
import type { SimulatedCoordinator } from "../../support/simulated-coordinator.ts";
import { bootClone, renumber } from "./host-changes.ts";
import { type Disturbance, storeHost } from "./network.ts";
import type { conducts } from "./provider.ts";
import type { World } from "./world.ts";

export interface Fault {
  readonly about: string;
  /** Causes the fault for `forMs`, and says where. Returns undefined if the fault is not possible now. */
  readonly cause: (world: World, forMs: number) => string | undefined;
}

/** Longest time until a client notices that the store has stopped. */
const noticeMaxMs = 1_500;
const dayMs = 86_400_000;

export const faults = {
  "lost-stream": { about: "a node's stream breaks, with the messages that are under way", cause: breakStream },
  "lost-requests": {
    about: "requests to the store and their answers are lost",
    cause: disturbing("loss", coordinatorHost),
  },
  "late-messages": { about: "the messages of a host take up to 0.8 s", cause: disturbing("delay", anyHost) },
  "repeated-messages": { about: "states and reports arrive twice", cause: disturbing("repetition", anyHost) },
  "old-state": { about: "a node gets an earlier state again", cause: repeatOldState },
  partition: { about: "a host can't reach some of the others", cause: partition },
  isolation: { about: "a node's host gets no packet at all", cause: isolate },
  pause: { about: "a process stands still", cause: (world, forMs) => atProcess(world, (clock) => clock.pause(forMs)) },
  suspension: { about: "a coordinator stands still, and its clock does not show that", cause: suspend },
  "coordinator-crash": { about: "a coordinator is killed, and starts again", cause: crashCoordinator },
  "coordinator-stop": { about: "a coordinator is stopped, and starts again", cause: stopCoordinator },
  "node-crash": { about: "an agent or a gateway is killed, and starts again", cause: crashNode },
  "host-crash": { about: "a node's host loses its power, and boots again", cause: crashHost },
  clone: { about: "a copy of an instance's disk boots, and the original's agent may restart", cause: bootClone },
  renumbering: { about: "an instance gets other private addresses", cause: renumber },
  "failed-check": { about: "the checks of an instance fail", cause: failChecks },
  "late-trackers": { about: "the trackers do not answer", cause: delayTrackers },
  "stalled-watch": { about: "a coordinator's watch of the store brings nothing more", cause: stallWatch },
  "power-cut": { about: "the store restarts without its last writes", cause: loseLastWrites },
  "failing-writes": {
    about: "the store's disk is full, and its server stores nothing until it restarts",
    cause: fillDisk,
  },
  "emptied-store": { about: "the store of a secure cluster restarts without any key", cause: emptyStore },
  "clock-drift": { about: "a clock runs up to a tenth too fast or too slowly", cause: drift },
  "clock-jump": {
    about: "the wall clock of one or all coordinators' hosts is wrong by seconds or up to years",
    cause: jump,
  },
  "late-flip": { about: "the provider flips up to 30 s late", cause: misbehaving("late") },
  "double-flip": { about: "the provider flips, flips back, and flips again", cause: misbehaving("twice") },
  "no-flip": { about: "the provider does not flip, whatever it answers", cause: misbehaving("never") },
} as const satisfies Record<string, Fault>;

export type FaultName = keyof typeof faults;

/** Mostly the leader. */
function someCoordinator({ random, leaders, coordinators }: World): SimulatedCoordinator | undefined {
  const running = [...coordinators.values()].filter(({ hasCrashed }) => !hasCrashed);
  return random.pick(leaders.length > 0 && random.chance(0.75) ? leaders : running);
}

function coordinatorHost(world: World): string | undefined {
  return someCoordinator(world)?.name;
}

function anyHost(world: World): string | undefined {
  return world.random.chance(0.5) ? coordinatorHost(world) : world.random.pick(world.nodes)?.name;
}

function disturbing(kind: Disturbance["kind"], choose: (world: World) => string | undefined): Fault["cause"] {
  return (world, forMs) => {
    const host = choose(world);
    if (host !== undefined) world.network.disturb({ kind, host, untilMs: world.clock.monotonicMs() + forMs });
    return host;
  };
}

function atProcess(world: World, act: (clock: SimulatedClock) => void): string | undefined {
  const process = world.random.chance(0.6) ? someCoordinator(world) : world.random.pick(world.nodes);
  if (process !== undefined) act(process.clock);
  return process?.name;
}

function breakStream({ random, nodes }: World): string | undefined {
  const node = random.pick(nodes.filter(({ stream }) => stream !== undefined));
  node?.stream?.reset();
  return node?.name;
}

function repeatOldState({ random, nodes }: World): string | undefined {
  const node = random.pick(nodes.filter(({ isRunning }) => isRunning));
  const old = node && random.pick(node.applied.slice(-4, -1));
  if (old !== undefined) node?.clock.defer(() => node.apply(old));
  return old && `${node?.name} gets ${old.fence.term}.${old.fence.generation}`;
}

function partition(world: World, forMs: number): string | undefined {
  const { random, layout, nodes, network, clock } = world;
  const host = anyHost(world);
  if (host === undefined) return undefined;
  const all = layout.coordinators.includes(host) ? [storeHost, ...nodes.map(({ name }) => name)] : layout.coordinators;
  const peers = random.chance(0.4) ? all : all.filter(() => random.chance(0.5));
  if (peers.length === 0) return undefined;
  network.disturb({ kind: "partition", host, peers, untilMs: clock.monotonicMs() + forMs });
  return `${host} from ${peers.join(", ")}`;
}

function isolate(world: World, forMs: number): string | undefined {
  const host = disturbing("isolation", ({ random, nodes }) => random.pick(nodes)?.name)(world, forMs);
  if (host !== undefined) world.ledger.failedHosts.add(host);
  return host;
}

function suspend(world: World, forMs: number): string | undefined {
  const process = someCoordinator(world);
  process?.clock.suspend(forMs);
  world.ledger.hasSuspended ||= process !== undefined;
  return process?.name;
}

function kill(world: World, process: SimulatedCoordinator, forMs: number): void {
  process.crash();
  for (const { stream } of world.nodes) if (stream?.to === process) stream.reset();
  world.clock.after(forMs, () => world.startCoordinator(process.name));
}

function crashCoordinator(world: World, forMs: number): string | undefined {
  const process = someCoordinator(world);
  if (process !== undefined) kill(world, process, forMs);
  return process?.name;
}

function stopCoordinator(world: World, forMs: number): string | undefined {
  const process = someCoordinator(world);
  if (process === undefined) return undefined;
  process.clock.defer(() => process.stop());
  world.clock.after(forMs / 2, () => process.hasCrashed || kill(world, process, forMs / 2));
  return process.name;
}

function crashNode({ random, nodes, clock }: World, forMs: number): string | undefined {
  const node = random.pick(nodes.filter(({ isRunning }) => isRunning));
  if (node === undefined) return undefined;
  node.kill();
  clock.after(forMs, () => node.start());
  return node.name;
}

function crashHost({ random, nodes, clock, ledger }: World, forMs: number): string | undefined {
  const node = random.pick(nodes.filter(({ isRunning }) => isRunning));
  if (node === undefined) return undefined;
  node.cutPower();
  ledger.failedHosts.add(node.name);
  clock.after(forMs, () => node.start());
  return node.name;
}

function failChecks({ random, agents, clock, ledger }: World, forMs: number): string | undefined {
  const agent = random.pick(agents);
  if (agent === undefined) return undefined;
  const set = (failsChecks: boolean): void => Object.assign(agent, { failsChecks }).report();
  set(true);
  ledger.suspects.add(agent.name);
  clock.after(forMs, () => set(false));
  return agent.name;
}

function delayTrackers(world: World, forMs: number): string {
  world.trackersBackMs = Math.max(world.trackersBackMs, world.clock.monotonicMs() + forMs);
  return "all trackers";
}

function stallWatch({ random, coordinators }: World): string | undefined {
  const process = random.pick([...coordinators.values()]);
  process?.bucket.stallWatches();
  return process?.name;
}

function loseLastWrites(world: World, forMs: number): string | undefined {
  const { store, random, setUpRevision } = world;
  const lost = 1 + random.below(random.pick([3, 10, 40]));
  const revision = Math.min(store.revision, Math.max(setUpRevision, store.revision - lost));
  return restartStore(world, revision, forMs);
}

function fillDisk({ storeServer }: World, forMs: number): string {
  storeServer.fillDisk(forMs);
  return storeHost;
}

function emptyStore(world: World, forMs: number): string | undefined {
  return world.layout.isSecure ? restartStore(world, 0, forMs) : undefined;
}

/** In half of the cases the coordinators lose their power, too. */
function restartStore(world: World, revision: number, forMs: number): string | undefined {
  const { store, random, clock, ledger } = world;
  if (!store.isUp) return undefined;
  const [lost, isShared] = [store.revision - revision, random.chance(0.5)];
  store.stop();
  store.returnTo(revision);
  ledger.hasLostWrites = true;
  clock.after(forMs, () => Object.assign(store, { isUp: true }));
  for (const process of world.coordinators.values()) {
    if (isShared && !process.hasCrashed) kill(world, process, forMs);
    for (const bucket of [process.bucket, process.leaseBucket])
      process.clock.after(random.chance(0.5) ? 1 : random.between(0, noticeMaxMs), () => bucket.noteStop());
  }
  return `${lost} writes are lost${isShared ? ", and all coordinators restart" : ""}`;
}

function drift(world: World): string | undefined {
  const rate = world.random.between(0.9, 1.1);
  const name = atProcess(world, (clock) => clock.drift(rate));
  return name && `${name} at ${rate.toFixed(2)}`;
}

function jump(world: World, forMs: number): string | undefined {
  const leader = coordinatorHost(world);
  const ms = world.random.pick([-1, 1]) * world.random.pick([5_000, 300_000, dayMs, 2_000 * dayMs]);
  if (leader === undefined) return undefined;
  // All hosts may follow one wrong time server.
  const hosts = world.random.chance(0.5) ? [leader] : world.layout.coordinators;
  for (const host of hosts) {
    world.stepClock(host, ms);
    world.clock.after(forMs, () => world.stepClock(host, -ms));
  }
  return `${hosts.join(", ")} by ${ms / 1_000} s`;
}

function misbehaving(conduct: keyof typeof conducts): Fault["cause"] {
  return ({ provider }) => {
    if (provider.places.size === 0) return undefined;
    provider.nextConducts.push(conduct);
    return "a coming request to move";
  };
}
