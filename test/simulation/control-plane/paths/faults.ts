/** The faults of the scenario `paths`, one entry each. The hosts keep running and gossiping. */
import type { PathFault } from "../../../../src/core/api/reach.ts";
import type { PathWorld } from "./path-world.ts";
import { coordinatorPort, trackerPort } from "./ports.ts";

export interface Caused {
  readonly text: string;
  /** A finding must match if the fault does harm. Absent: the fault must do none. */
  readonly cause?: RegExp;
}

export const pathFaults = {
  "closed-port": closePort,
  "one-direction": loseDirection,
  delay: delayHost,
  "mute-server": muteTrackers,
} as const satisfies Record<string, (world: PathWorld, forMs: number) => Caused>;

function obstruct(world: PathWorld, forMs: number, from: readonly string[], to: string[], fault: PathFault): void {
  const sinceMs = world.clock.monotonicMs();
  world.ports.obstructions.push({ from, to, fault, sinceMs, untilMs: sinceMs + forMs });
  // An agent that waits for a tracker loads its flows then.
  world.clock.after(forMs + 1, () => {
    for (const agent of world.agents) agent.report();
  });
}

function someTrackers({ random, ports }: PathWorld): readonly string[] {
  return random.chance(0.7) ? ports.trackerHosts : ports.trackerHosts.slice(0, 1);
}

function namesPath(from: readonly string[], hosts: readonly string[]): RegExp {
  return new RegExp(
    `(${from.join("|")}).* can't reach the tracker on (${hosts.join("|")}) \\(.*port ${trackerPort}\\)`,
  );
}

/** A firewall drops or refuses one host's connections to the trackers' port. */
function closePort(world: PathWorld, forMs: number): Caused {
  const { random, layout } = world;
  const from = random.pick(random.chance(0.8) ? layout.instances : layout.coordinators) ?? "";
  const hosts = someTrackers(world);
  const endpoints = hosts.map((host) => `${host}:${trackerPort}`);
  obstruct(world, forMs, [from], endpoints, random.pick(["no-connection", "refused"]));
  return { text: `from ${from} to ${endpoints.join(", ")}`, cause: namesPath([from], hosts) };
}

/** The packets of an instance don't reach some control hosts. TCP then delivers nothing in either direction. */
function loseDirection(world: PathWorld, forMs: number): Caused {
  const { random, agents, network, clock } = world;
  const agent = random.pick(agents);
  if (agent === undefined) throw new Error("the cluster has no instance");
  const hosts = someTrackers(world);
  const endpoints = hosts.flatMap((host) => [`${host}:${trackerPort}`, `${host}:${coordinatorPort}`]);
  obstruct(world, forMs, [agent.name], endpoints, "no-connection");
  network.disturb({ kind: "partition", host: agent.name, peers: hosts, untilMs: clock.monotonicMs() + forMs });
  if (hosts.includes(agent.stream?.to.name ?? "")) agent.stream?.abandon();
  const cause = new RegExp(`${namesPath([agent.name], hosts).source}|${agent.name} is not connected`);
  return { text: `from ${agent.name} to ${hosts.join(", ")}`, cause };
}

function delayHost({ random, layout, network, clock }: PathWorld, forMs: number): Caused {
  const host = random.pick(layout.instances) ?? "";
  network.disturb({ kind: "delay", host, untilMs: clock.monotonicMs() + forMs });
  return { text: host };
}

/** Trackers accept connections, and do nothing. */
function muteTrackers(world: PathWorld, forMs: number): Caused {
  const callers = [...world.layout.instances, ...world.layout.coordinators];
  const hosts = someTrackers(world);
  const endpoints = hosts.map((host) => `${host}:${trackerPort}`);
  obstruct(world, forMs, callers, endpoints, "no-answer");
  return { text: endpoints.join(", "), cause: namesPath(callers, hosts) };
}
